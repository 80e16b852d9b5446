why: A task that requests a retry fails if it has none left. Otherwise it would be retried forever.
spec: reference/messages.md#retrytask
proves: retry-policy
negative: true
task: retry_later
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: RetryTask
