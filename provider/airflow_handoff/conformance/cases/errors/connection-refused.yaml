why: An error while reading a connection is not treated as a missing connection.
spec: reference/messages.md#errorresponse
proves: connection-read
negative: true
task: connection_missing
misbehave:
- 'on': GetConnection
  do: error
  status_code: 500
expect:
  end:
    type: TaskState
    state: failed
  never:
  - type: SucceedTask
