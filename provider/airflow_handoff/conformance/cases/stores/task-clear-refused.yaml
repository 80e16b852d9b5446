why: An error while clearing the task state store fails the task.
spec: reference/messages.md#errorresponse
proves: task-state-store
negative: true
task: task_store_clear
has:
  task_store: {cursor: 1}
misbehave:
- {'on': ClearTaskStateStore, do: error}
expect:
  end: {type: TaskState, state: failed}
  never:
  - type: SucceedTask
