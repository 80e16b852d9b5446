why: The SDK does not send records below Airflow's log level.
spec: reference/protocol.md#logs
proves: task-logging
negative: true
task: log_levels
env:
  AIRFLOW__LOGGING__LOGGING_LEVEL: WARNING
expect:
  logs:
  - event: warning
    level: warning
    logger: conformance.levels
  - event: error
    level: error
    logger: conformance.levels
  never_logs:
  - event: debug
    logger: conformance.levels
  - event: info
    logger: conformance.levels
  end:
    type: SucceedTask
