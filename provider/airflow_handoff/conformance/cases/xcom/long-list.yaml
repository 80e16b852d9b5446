why: >-
  A list can be too long for MessagePack's fixarray format.
  Its length is sent as mapped_length.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value:
        $range: 300
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy:
        $range: 300
      return_value:
        $range: 300
  messages:
  - {type: SetXCom, key: return_value, mapped_length: 300}
