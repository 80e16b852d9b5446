why: A task can be rescheduled to a given time, as the same try.
spec: reference/messages.md#rescheduletask
proves: up_for_reschedule
task: reschedule
expect:
  end:
    type: RescheduleTask
    reschedule_date:
      $moment: 1
    end_date:
      $moment: 1
  end_times: {reschedule_date: 60, end_date: 0}
