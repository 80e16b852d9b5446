why: Replies are matched to requests by ID, so a duplicate reply is ignored.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
task: variable_two
has:
  variables:
    first: '1'
    second: '2'
misbehave:
- 'on': GetVariable
  nth: 1
  do: twice
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - '1'
      - '2'
