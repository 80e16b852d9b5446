why: Records from before the connection are buffered and delivered first.
spec: reference/protocol.md#logs
proves: task-logging
task: log_fields
expect:
  logs:
  - event: loading
    or_printed: true
    level: info
    logger: conformance.load
  - event: fields
  end:
    type: SucceedTask
