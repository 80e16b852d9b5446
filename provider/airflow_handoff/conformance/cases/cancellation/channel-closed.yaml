why: The program exits if the supervisor disconnects during a request.
spec: reference/protocol.md#the-session
proves: mixed-lang-stub-target
negative: true
task: xcom_roundtrip
misbehave:
- 'on': GetXCom
  do: close
expect:
  never:
  - type: SucceedTask
  exit: nonzero
limit: 10
