why: A logger can have its own level.
spec: reference/protocol.md#logs
proves: task-logging
task: log_levels
env:
  AIRFLOW__LOGGING__LOGGING_LEVEL: INFO
  AIRFLOW__LOGGING__NAMESPACE_LEVELS: conformance.levels=ERROR
expect:
  logs:
  - event: error
    level: error
    logger: conformance.levels
  never_logs:
  - event: debug
    logger: conformance.levels
  - event: info
    logger: conformance.levels
  - event: warning
    logger: conformance.levels
  end:
    type: SucceedTask
