why: A boolean does not become a number.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value:
      - true
      - false
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy:
      - true
      - false
      return_value:
      - true
      - false
