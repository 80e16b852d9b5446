why: A task that returns nothing succeeds. All other cases depend on this.
spec: reference/messages.md#succeedtask
proves: success
task: succeed
expect:
  end:
    type: SucceedTask
