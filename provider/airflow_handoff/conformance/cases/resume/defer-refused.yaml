why: If the API server denies the report of a deferral, the program must not exit as if it had been accepted.
spec: reference/messages.md#errorresponse
proves: deferred
negative: true
task: defer
misbehave:
- {'on': DeferTask, do: error}
expect:
  exit: nonzero
