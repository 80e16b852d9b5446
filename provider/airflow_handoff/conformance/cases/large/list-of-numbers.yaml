why: A list can have 100,000 items, which requires a 32-bit length.
spec: reference/protocol.md#frames
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value:
        $range: 100000
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
        $range: 100000
limit: 40
