why: Four threads send requests concurrently, and each receives its own reply.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
tier: MAY
optional: true
task: parallel
has:
  variables:
    v0: value 0
    v1: value 1
    v2: value 2
    v3: value 3
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - value 0
      - value 1
      - value 2
      - value 3
