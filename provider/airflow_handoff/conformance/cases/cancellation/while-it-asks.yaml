why: SIGTERM stops the program within seconds while it is waiting for a reply, as when the task is marked as failed.
spec: reference/protocol.md#the-session
proves: mixed-lang-stub-target
negative: true
task: variable_get
has:
  variables:
    source: a value
misbehave:
- 'on': GetVariable
  do: abort
expect:
  never:
  - type: SucceedTask
  exit: failure
  exits_within: 5
limit: 15
