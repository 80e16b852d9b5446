why: An error while writing a variable fails the task.
spec: reference/messages.md#errorresponse
proves: variable-read-write
negative: true
task: variable_roundtrip
has:
  variables:
    source: new
    target: old
misbehave:
- 'on': PutVariable
  do: error
  status_code: 403
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
