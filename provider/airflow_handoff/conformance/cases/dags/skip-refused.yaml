why: A branch does not succeed if its other paths could not be skipped, because they would run.
spec: reference/messages.md#errorresponse
proves: branching
negative: true
task: choose
since: '2026-10-30'
start: {dag_id: conformance_dag}
has:
  xcoms:
    total: {return_value: 12}
misbehave:
- {'on': SkipDownstreamTasks, do: error}
expect:
  never:
  - type: SucceedTask
  exit: any
