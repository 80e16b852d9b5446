why: A run can have a conf of one megabyte.
spec: reference/messages.md#startupdetails
proves: mixed-lang-stub-target
task: identity
start:
  conf:
    text:
      $repeat:
      - x
      - 1000000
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
