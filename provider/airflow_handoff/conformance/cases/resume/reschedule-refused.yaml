why: If the API server denies the report of a reschedule, the program must not exit as if it had been accepted.
spec: reference/messages.md#errorresponse
proves: up_for_reschedule
negative: true
task: reschedule
misbehave:
- {'on': RescheduleTask, do: error}
expect:
  exit: nonzero
