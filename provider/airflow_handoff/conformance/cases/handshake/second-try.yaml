why: The try number comes from the supervisor.
spec: reference/messages.md#startupdetails
proves: mixed-lang-stub-target
task: identity
start:
  try_number: 2
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - conformance
      - identity
      - manual__2026-11-30
      - 2
      - -1
