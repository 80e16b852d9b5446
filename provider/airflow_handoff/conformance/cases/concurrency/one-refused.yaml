why: If one of four concurrent requests fails, the task fails instead of hanging.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
negative: true
tier: MAY
optional: true
task: parallel
has:
  variables:
    v0: value 0
    v1: value 1
    v2: value 2
    v3: value 3
misbehave:
- 'on': GetVariable
  nth: 2
  do: error
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
