why: An empty string is not treated as a missing value.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value: ''
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy: ''
      return_value: ''
