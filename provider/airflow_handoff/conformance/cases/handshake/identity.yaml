why: The function can identify its task instance.
spec: reference/messages.md#startupdetails
proves: mixed-lang-stub-target
task: identity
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
