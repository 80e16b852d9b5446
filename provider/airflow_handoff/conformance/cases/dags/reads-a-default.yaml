why: A run without a conf uses the default values of the params.
spec: reference/protocol.md#parsing-protocol
proves: dag-params
since: '2026-10-30'
task: extract
start: {dag_id: conformance_dag}
expect:
  end: {type: SucceedTask}
  holdings:
    xcoms: {return_value: [1, 2, 3]}
