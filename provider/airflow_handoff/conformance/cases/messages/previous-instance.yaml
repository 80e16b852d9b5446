why: A mapped task instance asks for its own predecessor. Without a map index, Airflow looks for index -1.
spec: reference/protocol.md#task-instances
proves: mixed-lang-stub-target
tier: MAY
optional: true
task: previous_instance
start:
  map_index: 0  # Also detects an encoder that omits zero.
expect:
  messages:
  - {type: GetPreviousTI, dag_id: conformance, task_id: previous_instance, map_index: 0}
  end: {type: SucceedTask}
