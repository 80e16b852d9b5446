why: A missing XCom is returned as null, not as an error.
spec: reference/messages.md#xcomresult
proves: xcom-read-write
negative: true
task: xcom_roundtrip
expect:
  end:
    type: SucceedTask
  never:
  - type: SetXCom
    key: copy
