why: An error response in the body of a reply is not treated as a value.
spec: reference/messages.md#errorresponse
proves: variable-read-write
negative: true
task: variable_get
has:
  variables:
    source: a value
misbehave:
- 'on': GetVariable
  do: error_body
  error: PERMISSION_DENIED
  status_code: 403
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
