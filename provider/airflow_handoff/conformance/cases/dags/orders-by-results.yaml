why: Passing a task's result as an argument creates a dependency on that task.
spec: reference/native-dags.md#parsing-protocol
proves: taskflow-dependencies
since: '2026-10-30'
kind: dags
expect:
  messages:
  - type: DagFileParsingResult
    serialized_dags:
    - data:
        dag:
          tasks:
          - __var: {task_id: extract, downstream_task_ids: [scale]}
          - __var: {task_id: scale, downstream_task_ids: [total]}
          - __var: {task_id: total, downstream_task_ids: [choose]}
          - __var: {task_id: choose, downstream_task_ids: [large, small]}
          - __var: {task_id: large, downstream_task_ids: [end.close]}
          - __var: {task_id: small}
          - __var: {task_id: end.close}
    - $any: true
