why: A branch can choose one of more than two tasks.
spec: language-sdks/native-dags.md#dag-features
proves: switch-case-branching
since: '2026-10-30'
optional: true
task: route
env: {CONFORMANCE_DAG: north}
start: {dag_id: north}
expect:
  messages:
  - {type: SkipDownstreamTasks, tasks: {$in: [[a, c], [c, a]]}}
  end: {type: SucceedTask}
