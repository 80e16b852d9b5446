why: TCP can split the first frame anywhere, including in its length prefix.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
task: identity
misbehave:
- 'on': StartupDetails
  do: split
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
