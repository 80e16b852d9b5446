why: After SIGTERM the function can clean up, and its partial result is not reported as a success.
spec: reference/protocol.md#the-session
proves: mixed-lang-stub-target
tier: MAY
optional: true
negative: true
task: clean_up
has:
  variables:
    ready: 'yes'
misbehave:
- 'on': GetVariable
  do: signal
expect:
  logs:
  - event: cleaned up
  never:
  - type: SucceedTask
  - type: SetXCom
  exit: failure
  exits_within: 5
limit: 15
