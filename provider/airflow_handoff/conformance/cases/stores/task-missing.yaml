why: A missing key in the task state store can be distinguished from other errors.
spec: reference/messages.md#gettaskstatestore
proves: task-state-store
negative: true
task: task_store_get
has: {}
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: none
