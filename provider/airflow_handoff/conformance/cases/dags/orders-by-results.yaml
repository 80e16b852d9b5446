why: Passing a task's result as an argument creates a dependency on that task.
spec: reference/protocol.md#parsing-protocol
proves: taskflow-dependencies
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
            tasks:
              $includes:
              - __var: {task_id: extract, downstream_task_ids: [scale]}
              - __var: {task_id: scale, downstream_task_ids: [total]}
              - __var: {task_id: total, downstream_task_ids: [choose]}
              - __var: {task_id: choose, downstream_task_ids: {$in: [[large, small], [small, large]]}}
