why: The result is stored before the success message, because a later XCom would be lost.
spec: reference/messages.md#setxcom
proves: xcom-read-write
task: return_number
expect:
  messages:
  - type: SetXCom
    key: return_value
    value: 5
  - type: SucceedTask
