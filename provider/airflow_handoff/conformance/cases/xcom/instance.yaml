why: The XCom of one instance of a mapped task can be read.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_instance
has:
  xcoms:
    mapped[1]:
      return_value: one
    mapped[2]:
      return_value: two
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: two
  messages:
  - type: GetXCom
    map_index: 2
