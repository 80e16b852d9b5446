why: An error while deleting task state fails the task, because the next try would still read it.
spec: reference/messages.md#errorresponse
proves: task-state-store
negative: true
task: task_store
misbehave:
- {'on': DeleteTaskStateStore, do: error}
expect:
  end: {type: TaskState, state: failed}
  never:
  - type: SucceedTask
