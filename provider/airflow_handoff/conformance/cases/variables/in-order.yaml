why: Two consecutive requests each receive their own reply.
spec: reference/messages.md#getvariable
proves: variable-read-write
task: variable_two
has:
  variables:
    first: '1'
    second: '2'
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - '1'
      - '2'
