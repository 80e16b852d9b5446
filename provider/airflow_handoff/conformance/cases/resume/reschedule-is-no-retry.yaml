why: Rescheduling does not use up a try or store a result.
spec: reference/messages.md#rescheduletask
proves: up_for_reschedule
negative: true
task: reschedule
start:
  should_retry: true
  max_tries: 2
expect:
  end:
    type: RescheduleTask
  never:
  - type: SucceedTask
  - type: RetryTask
  - type: SetXCom
    key: return_value
