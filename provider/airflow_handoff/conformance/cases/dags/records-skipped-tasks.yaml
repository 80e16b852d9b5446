why: A branch or rejection is recorded before the tasks are skipped. Otherwise a skipped task runs when it is cleared.
spec: reference/native-dags.md#parsing-protocol
proves: branching
since: '2026-10-30'
task: choose
start: {dag_id: conformance_dag}
has:
  xcoms:
    total: {return_value: 12}
expect:
  messages:
  - {type: SetXCom, key: skipmixin_key, value: {followed: [large]}}
  - {type: SkipDownstreamTasks, tasks: [small]}
  end: {type: SucceedTask}
