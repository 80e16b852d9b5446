why: The end date of a failed task includes a time zone.
spec: reference/messages.md#taskstate
proves: failed
task: fail
expect:
  end:
    type: TaskState
    state: failed
    end_date:
      $moment: 1
