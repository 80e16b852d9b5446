why: >-
  A variable can be read, written, read again and deleted.
  The description is neither its key nor its value.
spec: reference/messages.md#putvariable
proves: variable-read-write
task: variable_roundtrip
has:
  variables:
    source: eu-central
expect:
  messages:
  - type: GetVariable
    key: source
  - type: PutVariable
    key: target
    value: eu-central
  - type: GetVariable
    key: target
  - type: DeleteVariable
    key: source
  end:
    type: SucceedTask
  holdings:
    variables:
      target: eu-central
      source: null
    xcoms:
      return_value: eu-central
  never:
  - {type: PutVariable, description: {$in: [target, eu-central]}}
