why: If the API server denies the report of a retry, the program must not exit as if it had been accepted.
spec: reference/messages.md#errorresponse
proves: up_for_retry
negative: true
task: fail
start: {should_retry: true, max_tries: 1}
misbehave:
- {'on': RetryTask, do: error}
expect:
  exit: nonzero
