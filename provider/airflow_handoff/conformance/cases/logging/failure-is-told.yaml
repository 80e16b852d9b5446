why: The task log contains the reason for a failure.
spec: reference/protocol.md#logs
proves: task-logging
tier: SHOULD
negative: true
task: fail
expect:
  logs:
  - level:
      $in:
      - error
      - critical
  exit: any
