why: The task fails if a request without defaults times out.
spec: reference/messages.md#startupdetails
proves: awaiting_input
negative: true
task: ask
expect:
  end:
    type: AwaitInputTask
resume:
  event:
    error: The request has timed out.
    error_type: timeout
then:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
