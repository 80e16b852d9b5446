why: A function can skip its task.
spec: reference/messages.md#taskstate
proves: skipped
task: skip
expect:
  end:
    type: TaskState
    state: skipped
