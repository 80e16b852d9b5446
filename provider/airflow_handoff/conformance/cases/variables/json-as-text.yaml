why: A variable that looks like JSON is still returned as a string.
spec: reference/messages.md#putvariable
proves: variable-read-write
task: variable_roundtrip
has:
  variables:
    source: '{"a": [1, 2]}'
expect:
  messages:
  - type: GetVariable
    key: source
  - type: PutVariable
    key: target
    value: '{"a": [1, 2]}'
  - type: GetVariable
    key: target
  - type: DeleteVariable
    key: source
  end:
    type: SucceedTask
  holdings:
    variables:
      target: '{"a": [1, 2]}'
      source: null
    xcoms:
      return_value: '{"a": [1, 2]}'
