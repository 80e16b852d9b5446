why: Log messages can contain any Unicode text, encoded as UTF-8.
spec: reference/protocol.md#logs
proves: task-logging
task: log_text
expect:
  logs:
  - event: Grüße, 世界 🚀
  end:
    type: SucceedTask
