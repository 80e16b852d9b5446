why: A skipped task is neither retried nor failed.
spec: reference/messages.md#taskstate
proves: skipped
negative: true
task: skip
start:
  should_retry: true
  max_tries: 2
expect:
  end:
    type: TaskState
    state: skipped
  never:
  - type: RetryTask
  - type: TaskState
    state: failed
  - type: SucceedTask
