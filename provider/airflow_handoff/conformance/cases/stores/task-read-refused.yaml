why: An error while reading the task state store is not treated as a missing value.
spec: reference/messages.md#errorresponse
proves: task-state-store
negative: true
task: task_store_get
misbehave:
- 'on': GetTaskStateStore
  do: error
  status_code: 500
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
