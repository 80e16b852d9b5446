why: A map can contain nested values and nulls.
spec: reference/messages.md#getxcom
proves: xcom-read-write
task: xcom_roundtrip
has:
  xcoms:
    upstream:
      return_value:
        name: Ada
        tags:
        - a
        - b
        more:
          none: null
          n: 1
expect:
  end:
    type: SucceedTask
  holdings:
    xcoms:
      copy:
        name: Ada
        tags:
        - a
        - b
        more:
          none: null
          n: 1
      return_value:
        name: Ada
        tags:
        - a
        - b
        more:
          none: null
          n: 1
