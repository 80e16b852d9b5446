why: An unknown task is reported as removed, which makes a misspelled ID visible.
spec: reference/messages.md#taskstate
proves: removed
task: no_such_task
expect:
  end:
    type: TaskState
    state: removed
