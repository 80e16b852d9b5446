why: A variable can contain any Unicode text, including line breaks.
spec: reference/messages.md#putvariable
proves: variable-read-write
task: variable_roundtrip
has:
  variables:
    source: 'Grüße, 世界 🚀

      second line'
expect:
  messages:
  - type: GetVariable
    key: source
  - type: PutVariable
    key: target
    value: 'Grüße, 世界 🚀

      second line'
  - type: GetVariable
    key: target
  - type: DeleteVariable
    key: source
  end:
    type: SucceedTask
  holdings:
    variables:
      target: 'Grüße, 世界 🚀

        second line'
      source: null
    xcoms:
      return_value: 'Grüße, 世界 🚀

        second line'
