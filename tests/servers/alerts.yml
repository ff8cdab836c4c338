# What promtool expects of examples/alerts.yml. Each character of a series is a minute.
rule_files: [../../examples/alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'sam_failing{program="loops"}', values: '1x2000'}
      - {series: 'sam_needs_attention{program="loops"}', values: '1x2000'}
      - {series: 'sam_needs_attention{program="fine"}', values: '0x2000'}
      - {series: 'sam_needs_attention{program="gone"}', values: '0x9 _x2000'}
      - {series: 'sam_programs{program="frozen",state="not_watched"}', values: '0x9 1x2000'}
    alert_rule_test:
      - {eval_time: 0m, alertname: ProgramFails, exp_alerts: [{exp_labels: {program: loops}}]}
      - {eval_time: 4m, alertname: ProgramNeedsAttention, exp_alerts: []}
      - {eval_time: 5m, alertname: ProgramNeedsAttention, exp_alerts: [{exp_labels: {program: loops}}]}
      - {eval_time: 9m, alertname: ProgramNotWatched, exp_alerts: []}
      - {eval_time: 12m, alertname: ProgramNotWatched, exp_alerts: [{exp_labels: {program: frozen, state: not_watched}}]}
      - {eval_time: 12m, alertname: ProgramGone, exp_alerts: []}
      - {eval_time: 20m, alertname: ProgramGone, exp_alerts: [{exp_labels: {program: gone}}]}
      - {eval_time: 23h, alertname: ProgramGone, exp_alerts: [{exp_labels: {program: gone}}]}
      - {eval_time: 25h, alertname: ProgramGone, exp_alerts: []}
