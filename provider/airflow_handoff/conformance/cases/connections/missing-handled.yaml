why: A missing connection can be distinguished from other errors.
spec: reference/messages.md#errorresponse
proves: connection-read
negative: true
task: connection_missing
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: none
