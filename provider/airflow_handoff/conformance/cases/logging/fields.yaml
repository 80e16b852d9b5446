why: Structured fields are sent as fields, not as part of the message.
spec: reference/protocol.md#logs
proves: task-logging
task: log_fields
expect:
  logs:
  - event: fields
    rows: 3
    who: Grüße
    level: info
  end:
    type: SucceedTask
