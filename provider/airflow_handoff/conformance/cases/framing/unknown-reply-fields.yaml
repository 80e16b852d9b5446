why: Unknown fields in replies are ignored, because newer Airflow versions add fields.
spec: reference/protocol.md#frames
proves: mixed-lang-stub-target
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value: a
misbehave:
- 'on': GetXCom
  do: extend
  body:
    field_of_tomorrow:
    - 1
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: a
