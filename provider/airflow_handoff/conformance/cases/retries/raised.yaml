why: A function that fails is retried if it has retries left.
spec: reference/messages.md#retrytask
proves: up_for_retry
task: fail
start:
  should_retry: true
  max_tries: 2
expect:
  end:
    type: RetryTask
