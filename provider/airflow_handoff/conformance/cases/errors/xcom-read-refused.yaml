why: An error while reading an XCom is not treated as a missing XCom.
spec: reference/messages.md#errorresponse
proves: xcom-read-write
negative: true
task: xcom_roundtrip
misbehave:
- 'on': GetXCom
  do: error
  status_code: 500
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
