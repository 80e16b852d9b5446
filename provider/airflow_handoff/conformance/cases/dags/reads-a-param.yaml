why: The conf of a run overrides the default value of a param.
spec: reference/protocol.md#parsing-protocol
proves: dag-params
since: '2026-10-30'
task: extract
start: {dag_id: conformance_dag, conf: {limit: 2}}
expect:
  end: {type: SucceedTask}
  holdings:
    xcoms: {return_value: [1, 2]}
