name: Bug report
description: A supervised program, a call or a tool does not do what the documentation says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: For a vulnerability, follow SECURITY.md instead of opening an issue.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Name the function, the log line or the manual page that you rely on.
    validations:
      required: true
  - type: textarea
    id: reproduce
    attributes:
      label: How can we reproduce it?
      description: A short C program, or the commands that you ran with the SAM_ variables that were set.
      render: shell
    validations:
      required: true
  - type: textarea
    id: log
    attributes:
      label: Log
      description: The lines of the supervisor, with SAM_LOG=stderr, or the output of journalctl or of the syslog.
      render: text
  - type: textarea
    id: system
    attributes:
      label: System
      description: The output of `sam-status --version; uname -a; grep PRETTY /etc/os-release; grep libsam /proc/PID/maps`.
      render: text
    validations:
      required: true
  - type: dropdown
    id: original
    attributes:
      label: What does corosync's libsam do in the same situation?
      options: [not tried, the same, something else]
