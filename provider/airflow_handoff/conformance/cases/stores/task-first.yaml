why: The task state store is initially empty, which is not an error.
spec: reference/messages.md#gettaskstatestore
proves: task-state-store
task: task_store
has: {}
expect:
  end:
    type: SucceedTask
  holdings:
    task_store:
      cursor: 1
      gone: null
    xcoms:
      return_value: 1
