why: Five hundred records arrive in order, and none is lost at exit.
spec: reference/protocol.md#logs
proves: task-logging
task: log_order
expect:
  logs:
  - event: record 0
  - event: record 1
  - event: record 250
  - event: record 498
  - event: record 499
  end:
    type: SucceedTask
