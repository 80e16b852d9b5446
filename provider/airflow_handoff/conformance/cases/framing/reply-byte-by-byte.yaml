why: TCP can split a frame anywhere, so one read does not always return a complete frame.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
task: variable_get
has:
  variables:
    source: a value
misbehave:
- 'on': GetVariable
  do: split
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: a value
