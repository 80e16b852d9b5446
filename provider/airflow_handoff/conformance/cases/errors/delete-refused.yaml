why: An error while deleting a variable fails the task.
spec: reference/messages.md#errorresponse
proves: variable-read-write
negative: true
task: variable_roundtrip
has:
  variables: {source: new, target: old}
misbehave:
- {'on': DeleteVariable, do: error}
expect:
  end: {type: TaskState, state: failed}
  never:
  - type: SucceedTask
