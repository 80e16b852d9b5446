why: A value that an earlier try wrote to the task state store can be read and replaced.
spec: reference/messages.md#gettaskstatestore
proves: task-state-store
task: task_store
has:
  task_store:
    cursor: 4
expect:
  end:
    type: SucceedTask
  holdings:
    task_store:
      cursor: 5
      gone: null
    xcoms:
      return_value: 5
