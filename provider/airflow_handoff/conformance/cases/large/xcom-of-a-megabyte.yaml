why: An XCom of one megabyte is transferred over many reads and writes.
spec: reference/protocol.md#frames
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value:
        $repeat:
        - 0123456789abcdef
        - 65536
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
        $repeat:
        - 0123456789abcdef
        - 65536
