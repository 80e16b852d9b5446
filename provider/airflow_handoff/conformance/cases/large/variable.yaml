why: A variable can hold half a megabyte.
spec: reference/messages.md#getvariable
proves: variable-read-write
task: variable_roundtrip
has:
  variables:
    source:
      $repeat:
      - 'äöü '
      - 100000
expect:
  end:
    type: SucceedTask
  holdings:
    variables:
      target:
        $length: 400000
