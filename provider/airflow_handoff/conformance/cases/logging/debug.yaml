why: All records are sent if the log level is debug.
spec: reference/protocol.md#logs
proves: task-logging
task: log_levels
env:
  AIRFLOW__LOGGING__LOGGING_LEVEL: DEBUG
expect:
  logs:
  - event: debug
    level: debug
    logger: conformance.levels
  - event: info
    level: info
    logger: conformance.levels
  - event: warning
    level: warning
    logger: conformance.levels
  - event: error
    level: error
    logger: conformance.levels
  end:
    type: SucceedTask
