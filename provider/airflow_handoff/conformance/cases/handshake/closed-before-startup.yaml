why: If the supervisor dies before the startup message, the program exits instead of hanging.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
negative: true
task: succeed
misbehave:
- 'on': StartupDetails
  do: close
expect:
  end: none
  exit: nonzero
limit: 10
