why: A missing variable can be distinguished from other errors, so that a default can be used.
spec: reference/messages.md#errorresponse
proves: variable-read-write
negative: true
task: variable_default
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: none
