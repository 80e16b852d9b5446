why: The default is not used if the variable exists.
spec: reference/messages.md#getvariable
proves: variable-read-write
task: variable_default
has:
  variables:
    missing: there after all
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value: there after all
