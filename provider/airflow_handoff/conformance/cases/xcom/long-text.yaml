why: A string can be too long for MessagePack's short string formats.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value:
        $repeat:
        - abcdefgh
        - 9000
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy:
        $repeat:
        - abcdefgh
        - 9000
      return_value:
        $repeat:
        - abcdefgh
        - 9000
