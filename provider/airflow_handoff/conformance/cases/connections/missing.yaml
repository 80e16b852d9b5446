why: A missing connection fails the task unless the function handles it.
spec: reference/messages.md#errorresponse
proves: connection-read
negative: true
task: connection
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
