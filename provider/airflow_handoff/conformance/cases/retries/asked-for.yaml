why: A function can request a retry with a custom delay and reason.
spec: reference/messages.md#retrytask
proves: retry-policy
task: retry_later
start:
  should_retry: true
  max_tries: 2
expect:
  end:
    type: RetryTask
    retry_delay_seconds:
      $seconds: 90
    retry_reason:
      $matches: busy
