why: Standard output and standard error appear in the task log.
spec: reference/protocol.md#logs
proves: task-logging
task: log_output
expect:
  logs:
  - event: to stdout
    stream: stdout
    level: info
  - event: to stderr
    stream: stderr
  end:
    type: SucceedTask
