why: An API server error arrives as the third element of the reply, with a null body.
spec: reference/messages.md#errorresponse
proves: variable-read-write
negative: true
task: variable_get
has:
  variables:
    source: a value
misbehave:
- 'on': GetVariable
  do: error
  status_code: 500
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
