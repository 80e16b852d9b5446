why: A startup message that is not valid MessagePack results in a non-zero exit code.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
negative: true
task: succeed
misbehave:
- 'on': StartupDetails
  do: garbage
expect:
  end: none
  exit: nonzero
limit: 10
