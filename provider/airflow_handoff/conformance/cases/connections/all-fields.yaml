why: All fields of a connection are available.
spec: reference/messages.md#connectionresult
proves: connection-read
task: connection
has:
  connections:
    db:
      conn_type: postgres
      host: db.example.com
      login: ada
      password: s3cret
      port: 5432
      schema: sales
      extra: '{"sslmode": "require"}'
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      return_value:
      - postgres
      - db.example.com
      - ada
      - s3cret
      - 5432
      - sales
  messages:
  - type: GetConnection
    conn_id: db
