why: A negative integer, which has its own MessagePack formats, is unchanged.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value: -40000
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy: -40000
      return_value: -40000
