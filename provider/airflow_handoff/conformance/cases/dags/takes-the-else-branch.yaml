why: If the condition is false, the first branch is skipped.
spec: language-sdks/native-dags.md#dag-features
proves: if-else-branching
since: '2026-10-30'
task: choose
start: {dag_id: conformance_dag}
has:
  xcoms:
    total: {return_value: 2}
expect:
  messages:
  - {type: SkipDownstreamTasks, tasks: [large]}
  end: {type: SucceedTask}
