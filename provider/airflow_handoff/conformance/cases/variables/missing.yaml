why: A missing variable fails the task unless the function handles it.
spec: reference/messages.md#errorresponse
proves: variable-read-write
negative: true
task: variable_get
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
