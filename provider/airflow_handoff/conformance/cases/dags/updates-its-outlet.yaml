why: A successful task creates an event for each of its outlets.
spec: reference/protocol.md#parsing-protocol
proves: asset-inlets-outlets
since: '2026-10-30'
task: end.close
start: {dag_id: conformance_dag}
expect:
  end:
    type: SucceedTask
    task_outlets: [{name: report, type: Asset}]
