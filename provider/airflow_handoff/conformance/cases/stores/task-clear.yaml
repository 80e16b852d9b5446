why: The task state store can be cleared.
spec: reference/messages.md#gettaskstatestore
proves: task-state-store
task: task_store_clear
has:
  task_store:
    cursor: 1
    other: 2
expect:
  end:
    type: SucceedTask
  holdings:
    task_store:
      $length: 0
