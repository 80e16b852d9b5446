why: A rescheduled function sees its reschedule count and an unchanged try number.
spec: reference/messages.md#startupdetails
proves: up_for_reschedule
task: reschedule
start:
  task_reschedule_count: 1
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - 1
      - 1
