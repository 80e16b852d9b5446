why: A multi-line message is a single record.
spec: reference/protocol.md#logs
proves: task-logging
task: log_text
expect:
  logs:
  - event: 'two

      lines'
  end:
    type: SucceedTask
