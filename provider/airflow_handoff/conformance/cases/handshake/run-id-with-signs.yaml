why: Run IDs can contain colons, plus signs and non-ASCII characters.
spec: reference/messages.md#startupdetails
proves: mixed-lang-stub-target
task: identity
start:
  run_id: scheduled__2026-11-30T10:00:00+00:00/Grüße
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - conformance
      - identity
      - scheduled__2026-11-30T10:00:00+00:00/Grüße
      - 1
      - -1
