why: A function that fails with no retries left fails the task.
spec: reference/messages.md#taskstate
proves: failed
task: fail
expect:
  end:
    type: TaskState
    state: failed
