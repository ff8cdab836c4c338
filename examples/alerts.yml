# Prometheus alerts for programs that libsam-rs supervises.
# The metrics come from `sam-status --metrics`; see docs/operations.md.
groups:
  - name: supervision
    rules:
      # The program has failed three times within five minutes. A worker that exits with status 0
      # after each job is not failing, which is why this rule does not use sam_recent_restarts.
      - {alert: ProgramFails, expr: sam_failing > 0}
      # sam-status shows why. The five minutes allow for an ordinary start or shutdown.
      - {alert: ProgramNeedsAttention, expr: sam_needs_attention > 0, for: 5m}
      # The program is silent, but its supervisor is stopped or frozen and cannot act.
      - {alert: ProgramNotWatched, expr: 'sam_programs{state="not_watched"} > 0', for: 1m}
      # The supervisor has given up or was stopped; `systemctl --failed` may list its unit.
      # The alert resolves when the program runs again, or after a day.
      # It also fires for the user under which a program has upgraded itself, once that program is started afresh.
      # `unless ignoring(user)` avoids that, but hides a real loss while another user runs a program of the same name.
      - {alert: ProgramGone, expr: 'present_over_time(sam_needs_attention[1d]) unless sam_needs_attention', for: 3m}
