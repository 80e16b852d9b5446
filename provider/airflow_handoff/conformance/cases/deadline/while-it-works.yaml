why: SIGTERM stops a busy program within seconds, as when the task times out.
spec: reference/protocol.md#the-session
proves: mixed-lang-stub-target
negative: true
task: sleep
has:
  variables:
    ready: 'yes'
misbehave:
- 'on': GetVariable
  do: signal
expect:
  never:
  - type: SucceedTask
  exit: failure
  exits_within: 5
limit: 15
