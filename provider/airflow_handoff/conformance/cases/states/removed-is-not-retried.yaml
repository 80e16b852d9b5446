why: An unknown task is not retried, because the program would still not implement it.
spec: reference/messages.md#taskstate
proves: removed
negative: true
task: no_such_task
start:
  should_retry: true
  max_tries: 2
expect:
  end:
    type: TaskState
    state: removed
  never:
  - type: RetryTask
  - type: SucceedTask
