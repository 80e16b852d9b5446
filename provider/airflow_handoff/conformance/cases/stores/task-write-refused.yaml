why: An error while writing task state fails the task, because the next try would use stale state.
spec: reference/messages.md#gettaskstatestore
proves: task-state-store
negative: true
task: task_store
has:
  task_store:
    cursor: 4
misbehave:
- 'on': SetTaskStateStore
  do: error
  status_code: 500
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
