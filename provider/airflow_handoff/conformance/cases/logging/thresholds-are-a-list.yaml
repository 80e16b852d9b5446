why: Logger levels are separated by commas or spaces, and can be lower than the global level.
spec: reference/protocol.md#logs
proves: task-logging
task: log_levels
env:
  AIRFLOW__LOGGING__LOGGING_LEVEL: ERROR
  AIRFLOW__LOGGING__NAMESPACE_LEVELS: other=DEBUG, conformance.levels=DEBUG third=INFO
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
