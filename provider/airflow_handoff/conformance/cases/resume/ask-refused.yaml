why: If the API server denies the report that it awaits input, the program must not exit as if it had been accepted.
spec: reference/messages.md#errorresponse
proves: awaiting_input
negative: true
task: ask
misbehave:
- {'on': AwaitInputTask, do: error}
expect:
  exit: nonzero
