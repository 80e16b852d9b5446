why: If the supervisor dies during a request, the program exits with an error instead of hanging.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
negative: true
task: variable_get
has:
  variables:
    source: a value
misbehave:
- 'on': GetVariable
  do: close
expect:
  never:
  - type: SucceedTask
  exit: nonzero
limit: 10
