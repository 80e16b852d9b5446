why: The task waits for a reply that takes a second.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
task: variable_get
has:
  variables:
    source: a value
misbehave:
- 'on': GetVariable
  do: slow
  seconds: 1.0
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: a value
