why: A result that cannot be expanded over has no mapped length.
spec: reference/messages.md#setxcom
proves: xcom-read-write
task: return_number
expect:
  messages:
  - type: SetXCom
    key: return_value
    value: 5
    mapped_length:
      $absent: 1
  end:
    type: SucceedTask
