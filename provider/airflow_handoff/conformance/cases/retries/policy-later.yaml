why: A retry policy can choose the retry delay based on the error.
spec: reference/messages.md#retrytask
proves: retry-policy
task: retry_policy
start:
  should_retry: true
  max_tries: 2
has:
  variables:
    error: later
expect:
  end:
    type: RetryTask
    retry_delay_seconds:
      $seconds: 5
