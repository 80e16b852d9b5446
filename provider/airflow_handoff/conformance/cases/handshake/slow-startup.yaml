why: The startup message can arrive half a second after both sockets are connected.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
task: identity
misbehave:
- 'on': StartupDetails
  do: slow
  seconds: 0.5
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - conformance
      - identity
      - manual__2026-11-30
      - 1
      - -1
