why: Records at info and above are sent with the name of their level.
spec: reference/protocol.md#logs
proves: task-logging
task: log_levels
env:
  AIRFLOW__LOGGING__LOGGING_LEVEL: INFO
expect:
  logs:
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
