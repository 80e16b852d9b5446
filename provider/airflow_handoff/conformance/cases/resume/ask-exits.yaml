why: The process exits while the task is awaiting input.
spec: reference/messages.md#awaitinputtask
proves: awaiting_input
task: ask
expect:
  end:
    type: AwaitInputTask
  exits_within: 5
