why: A deferral does not mark the task as successful.
spec: reference/messages.md#defertask
proves: deferred
negative: true
task: defer
start:
  should_retry: true
  max_tries: 2
expect:
  end:
    type: DeferTask
  never:
  - type: SucceedTask
  - type: RetryTask
  - type: SetXCom
    key: return_value
