why: Lists can be nested fifty levels deep.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value:
        $nest: 50
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy:
        $nest: 50
      return_value:
        $nest: 50
