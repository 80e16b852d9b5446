why: An empty Variable exists, so a default does not replace it.
spec: reference/messages.md#getvariable
proves: variable-read-write
task: variable_default
has:
  variables: {missing: ''}
expect:
  end: {type: SucceedTask}
  holdings:
    xcoms:
      return_value: {$sent: ''}
