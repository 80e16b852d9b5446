why: A task sends exactly one terminal message, because a second one is denied.
spec: reference/messages.md#succeedtask
proves: success
task: return_number
expect:
  end:
    type: SucceedTask
  count:
    SucceedTask: 1
