why: A failed task neither reports success nor stores a result.
spec: reference/messages.md#taskstate
proves: failed
negative: true
task: fail
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
  - type: SetXCom
    key: return_value
