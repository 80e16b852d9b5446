why: An approval task awaits input, and skips nothing if it is approved.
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
  answer: {chosen_options: [Approve], params_input: {}}
then:
  never:
  - type: SkipDownstreamTasks
  end: {type: SucceedTask}
