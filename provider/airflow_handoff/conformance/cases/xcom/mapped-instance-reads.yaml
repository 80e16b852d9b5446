why: A mapped task instance reads the XCom of an unmapped task without its own map index.
spec: reference/protocol.md#task-instances
proves: xcom-read-write
task: xcom_key
start: {map_index: 3}
has:
  xcoms:
    upstream: {part: shared}
expect:
  end: {type: SucceedTask}
  holdings:
    xcoms: {return_value: shared}
