why: A retry policy can decide that an error is not retried.
spec: reference/messages.md#taskstate
proves: retry-policy
task: retry_policy
start:
  should_retry: true
  max_tries: 2
has:
  variables:
    error: never
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: RetryTask
