why: An XCom is read from the current Dag run, and never from an earlier one unless the task asks for that.
spec: reference/protocol.md#task-instances
proves: xcom-read-write
task: xcom_key
has:
  xcoms:
    upstream: {part: today}
expect:
  messages:
  - {type: GetXCom, dag_id: conformance, run_id: manual__2026-11-30, task_id: upstream}
  never:
  - {type: GetXCom, include_prior_dates: true}
  - {type: GetXCom, previous_iteration: true}
  end: {type: SucceedTask}
