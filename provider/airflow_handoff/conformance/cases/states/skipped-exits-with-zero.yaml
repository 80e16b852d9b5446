why: The process exits with code 0 after a skip. Otherwise Airflow fails the task.
spec: reference/messages.md#taskstate
proves: skipped
task: skip
expect:
  end:
    type: TaskState
    state: skipped
    end_date:
      $either: [{$absent: true}, {$moment: 1}]
  exit: zero
  exits_within: 5
