why: A function can fail its task without retries.
spec: reference/messages.md#taskstate
proves: retry-policy
task: fail_for_good
start:
  should_retry: true
  max_tries: 2
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: RetryTask
