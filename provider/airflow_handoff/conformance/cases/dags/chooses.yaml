why: A branch skips only the tasks that it did not choose.
spec: reference/protocol.md#parsing-protocol
proves: branching
since: '2026-10-30'
task: choose
start: {dag_id: conformance_dag}
has:
  xcoms:
    total: {return_value: 12}
expect:
  messages:
  - {type: SkipDownstreamTasks, tasks: [small]}
  end: {type: SucceedTask}
