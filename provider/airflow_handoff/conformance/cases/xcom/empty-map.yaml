why: An empty map does not become a list.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value: {}
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy: {}
      return_value: {}
