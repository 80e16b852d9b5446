why: An error that the retry policy does not handle is retried with the task's configured delay.
spec: reference/messages.md#retrytask
proves: retry-policy
task: retry_policy
start:
  should_retry: true
  max_tries: 2
has:
  variables:
    error: other
expect:
  end:
    type: RetryTask
    retry_delay_seconds:
      $absent: 1
