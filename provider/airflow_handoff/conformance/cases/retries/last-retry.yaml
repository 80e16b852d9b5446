why: >-
  The task is retried whenever should_retry is true. That includes the attempt whose try_number equals max_tries,
  because max_tries counts only the retries.
spec: reference/messages.md#retrytask
proves: up_for_retry
task: fail
start: {should_retry: true, try_number: 2, max_tries: 2}
expect:
  end: {type: RetryTask}
