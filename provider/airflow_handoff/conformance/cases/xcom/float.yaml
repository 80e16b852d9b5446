why: A floating-point number is unchanged.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value: 0.125
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy: 0.125
      return_value: 0.125
