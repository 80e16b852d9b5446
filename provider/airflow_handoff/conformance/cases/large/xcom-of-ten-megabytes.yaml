why: An XCom of ten megabytes is not truncated.
spec: reference/protocol.md#frames
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value:
        $repeat:
        - 0123456789abcdef
        - 655360
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
        $length: 10485760
limit: 40
