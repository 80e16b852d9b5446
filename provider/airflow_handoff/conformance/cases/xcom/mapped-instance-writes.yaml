why: A mapped task instance stores every XCom under its own map index, not only its return value.
spec: reference/protocol.md#task-instances
proves: xcom-read-write
task: xcom_roundtrip
start:
  map_index: 0  # Also detects an encoder that omits zero.
has:
  xcoms:
    upstream: {return_value: shared}
    upstream[0]: {return_value: shared}
expect:
  messages:
  - {type: SetXCom, key: copy, map_index: 0}
  - {type: SetXCom, key: return_value, map_index: 0}
  end: {type: SucceedTask}
