why: A task with the same ID in another Dag is a different task.
spec: reference/messages.md#taskstate
proves: removed
task: succeed
start:
  dag_id: another
expect:
  end:
    type: TaskState
    state: removed
