why: If the trigger fails, Airflow resumes in `__fail__` and the task fails.
spec: reference/messages.md#startupdetails
proves: deferred
negative: true
task: defer
expect:
  end:
    type: DeferTask
resume:
  error: the trigger broke
then:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
