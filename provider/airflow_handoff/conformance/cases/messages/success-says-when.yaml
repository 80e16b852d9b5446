why: The end date of a successful task includes a time zone.
spec: reference/messages.md#succeedtask
proves: success
task: succeed
expect:
  end:
    type: SucceedTask
    end_date:
      $moment: 1
