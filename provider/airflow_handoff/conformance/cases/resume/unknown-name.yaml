why: If the resume method no longer exists, the task fails instead of starting again.
spec: reference/messages.md#startupdetails
proves: deferred
negative: true
task: defer
expect:
  end:
    type: DeferTask
resume:
  event: 1
  method: a name that nobody gave
then:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
