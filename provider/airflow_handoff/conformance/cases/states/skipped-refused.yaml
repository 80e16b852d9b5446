why: If the API server denies the report that it is skipped, the program must not exit as if it had been accepted.
spec: reference/messages.md#errorresponse
proves: skipped
negative: true
task: skip
misbehave:
- {'on': TaskState, do: error}
expect:
  exit: nonzero
