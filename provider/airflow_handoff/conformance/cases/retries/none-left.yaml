why: The SDK does not send RetryTask if no retries are left, because Airflow would accept it and retry forever.
spec: reference/messages.md#retrytask
proves: up_for_retry
negative: true
task: fail
start:
  should_retry: false
  try_number: 3
  max_tries: 2
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: RetryTask
