why: The process exits immediately after rescheduling, because Airflow does not terminate it.
spec: reference/messages.md#rescheduletask
proves: up_for_reschedule
task: reschedule
expect:
  end:
    type: RescheduleTask
  exits_within: 5
