why: An empty variable is not treated as missing.
spec: reference/messages.md#putvariable
proves: variable-read-write
task: variable_roundtrip
has:
  variables:
    source: ''
expect:
  messages:
  - type: GetVariable
    key: source
  - type: PutVariable
    key: target
    value: ''
  - type: GetVariable
    key: target
  - type: DeleteVariable
    key: source
  end:
    type: SucceedTask
  holdings:
    variables:
      target: ''
      source: null
    xcoms:
      return_value: ''
