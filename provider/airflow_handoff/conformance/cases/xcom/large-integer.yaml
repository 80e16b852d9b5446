why: An integer beyond 32 bits, such as an ID or a timestamp in milliseconds, is unchanged.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value: 1764496800000
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy: 1764496800000
      return_value: 1764496800000
