why: A password with quotes, spaces and non-ASCII characters is unchanged.
spec: reference/messages.md#connectionresult
proves: connection-read
task: connection
has:
  connections:
    db:
      conn_type: generic
      password: p@ss "wörd" %s {}\
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - generic
      - &no-text {$in: [null, '']}
      - *no-text
      - p@ss "wörd" %s {}\
      - {$in: [null, 0]}
      - *no-text
