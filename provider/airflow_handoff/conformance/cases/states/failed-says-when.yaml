why: If a failed task sends an end date, it includes a time zone.
spec: reference/messages.md#taskstate
proves: failed
task: fail
expect:
  end:
    type: TaskState
    state: failed
    end_date:
      $either: [{$absent: true}, {$moment: 1}]
