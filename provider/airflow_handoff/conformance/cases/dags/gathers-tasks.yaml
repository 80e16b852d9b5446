why: Task groups are serialized with their tasks.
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
              children:
                end: [taskgroup, {_group_id: end, children: {end.close: [operator, end.close]}}]
