why: The task state store holds any JSON value.
spec: reference/messages.md#gettaskstatestore
proves: task-state-store
task: task_store_get
has:
  task_store:
    cursor:
      page: 3
      done:
      - true
      - null
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
        page: 3
        done:
        - true
        - null
