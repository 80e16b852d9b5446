why: The task fails if its result cannot be stored, because downstream tasks would have no input.
spec: reference/messages.md#errorresponse
proves: xcom-read-write
negative: true
task: return_number
misbehave:
- 'on': SetXCom
  do: error
  status_code: 403
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
