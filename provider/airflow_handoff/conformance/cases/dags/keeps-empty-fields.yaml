why: Airflow cannot load a task group that lacks one of these fields, even if its value is empty or null.
spec: reference/protocol.md#parsing-protocol
proves: task-group
since: '2026-10-30'
kind: dags
expect:
  messages:
  - type: DagFileParsingResult
    serialized_dags:
      $includes:
      - data:
          dag:
            dag_id: conformance_dag
            task_group:
              $keys: [_group_id, tooltip, upstream_group_ids, downstream_group_ids, upstream_task_ids, downstream_task_ids]
