why: The log socket stays open until the terminal message is acknowledged, so that late records are not lost.
spec: reference/protocol.md#logs
proves: task-logging
task: log_fields
misbehave:
- 'on': SucceedTask
  do: slow
  seconds: 0.4
expect:
  logs:
  - event: fields
  end:
    type: SucceedTask
  logs_stay_open: true
