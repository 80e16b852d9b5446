why: An unsolicited reply is not mistaken for the reply to the next request.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
task: variable_get
has:
  variables:
    source: a value
misbehave:
- 'on': GetVariable
  do: stray
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: a value
