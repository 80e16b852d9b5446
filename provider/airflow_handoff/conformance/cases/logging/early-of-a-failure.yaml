why: Records from before the connection are delivered even if the task fails.
spec: reference/protocol.md#logs
proves: task-logging
task: fail
expect:
  logs:
  - event: loading
    or_printed: true
  exit: any
