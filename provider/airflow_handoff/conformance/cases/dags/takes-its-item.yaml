why: Each instance of a mapped task receives its own item.
spec: reference/protocol.md#parsing-protocol
proves: dynamic-task-mapping
since: '2026-10-30'
task: scale
start:
  dag_id: conformance_dag
  map_index: 1
has:
  xcoms:
    extract: {return_value: [5, 6, 7]}
expect:
  end: {type: SucceedTask}
  holdings:
    xcoms: {return_value: 12}
