why: A Dag that is created from data runs, although the program was built without it.
spec: language-sdks/native-dags.md#dag-features
proves: dynamic-dag-generation
since: '2026-10-30'
optional: true
task: a
env: {CONFORMANCE_DAG: south}
start: {dag_id: south}
expect:
  end: {type: SucceedTask}
