why: A connection can have a type and no other fields.
spec: reference/messages.md#connectionresult
proves: connection-read
task: connection
has:
  connections:
    db:
      conn_type: generic
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - generic
      - &no-text {$in: [null, '']}
      - *no-text
      - *no-text
      - {$in: [null, 0]}
      - *no-text
