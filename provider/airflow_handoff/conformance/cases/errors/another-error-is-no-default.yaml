why: A default applies to a missing variable, but not to one that could not be read.
spec: reference/messages.md#errorresponse
proves: variable-read-write
negative: true
task: variable_default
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
