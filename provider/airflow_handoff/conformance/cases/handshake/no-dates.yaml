why: A run can have neither a logical date nor a data interval.
spec: reference/messages.md#startupdetails
proves: mixed-lang-stub-target
task: identity
start:
  logical_date: null
  data_interval_start: null
  data_interval_end: null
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
