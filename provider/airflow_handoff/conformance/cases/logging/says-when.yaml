why: Each record has a timestamp, because the supervisor may read it later.
spec: reference/protocol.md#logs
proves: task-logging
task: log_fields
expect:
  logs:
  - event: fields
    timestamp:
      $moment: 1
  end:
    type: SucceedTask
