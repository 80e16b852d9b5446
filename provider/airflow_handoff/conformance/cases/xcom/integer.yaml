why: A small integer is unchanged.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value: 7
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy: 7
      return_value: 7
