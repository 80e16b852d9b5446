why: A reply that is not valid MessagePack makes the program exit with an error.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
negative: true
task: variable_get
has:
  variables:
    source: a value
misbehave:
- 'on': GetVariable
  do: garbage
expect:
  never:
  - type: SucceedTask
  exit: failure
limit: 10
