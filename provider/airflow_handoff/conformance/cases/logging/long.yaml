why: A record of 200,000 characters is not truncated.
spec: reference/protocol.md#logs
proves: task-logging
task: log_long
expect:
  logs:
  - event:
      $length: 200000
  end:
    type: SucceedTask
