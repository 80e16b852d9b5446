why: A retry policy cannot retry a task that has no retries left.
spec: reference/messages.md#retrytask
proves: retry-policy
negative: true
task: retry_policy
has:
  variables:
    error: later
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: RetryTask
