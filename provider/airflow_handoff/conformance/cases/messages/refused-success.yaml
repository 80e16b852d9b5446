why: If the API server denies the success message, the program must not exit as if it had succeeded.
spec: reference/messages.md#succeedtask
proves: success
negative: true
task: succeed
misbehave:
- 'on': SucceedTask
  do: error
  status_code: 422
expect:
  exit: nonzero
  count:
    SucceedTask: 1
