why: A mapped task instance deletes its own old XComs. Without a map index, Airflow deletes those of index -1.
spec: reference/protocol.md#task-instances
proves: up_for_retry
task: succeed
start:
  map_index: 0  # Also detects an encoder that omits zero.
  try_number: 2
  xcom_keys_to_clear: [copy]
  should_retry: true
  max_tries: 2
expect:
  messages:
  - {type: DeleteXCom, dag_id: conformance, run_id: manual__2026-11-30, task_id: succeed, map_index: 0, key: copy}
  count: {DeleteXCom: 1}
  end: {type: SucceedTask}
