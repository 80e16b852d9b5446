why: A rejection is recorded and skips the downstream tasks.
spec: language-sdks/native-dags.md#dag-features
proves: human-in-the-loop
since: '2026-10-30'
optional: true
task: approve
env: {CONFORMANCE_DAG: north}
start: {dag_id: north}
expect:
  messages:
  - {type: CreateHITLDetailPayload, options: [Approve, Reject]}
  end: {type: AwaitInputTask}
resume:
  answer: {chosen_options: [Reject], params_input: {}}
then:
  messages:
  - {type: SkipDownstreamTasks, tasks: [route]}
  end: {type: SucceedTask}
  holdings:
    xcoms:
      skipmixin_key: {$either: [{followed: []}, {followed: {$absent: true}, skipped: [route]}]}
