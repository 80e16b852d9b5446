why: Unknown startup fields are ignored, because newer Airflow versions add fields.
spec: reference/messages.md#startupdetails
proves: mixed-lang-stub-target
task: identity
start:
  field_of_tomorrow:
    nested:
    - 1
    - null
    - true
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
