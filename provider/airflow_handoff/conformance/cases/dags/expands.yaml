why: Mapped tasks are serialized so that Airflow creates an instance for each item or combination of items.
spec: reference/protocol.md#parsing-protocol
proves: dynamic-task-mapping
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
              - __var: {task_id: scale, _is_mapped: true, op_kwargs_expand_input: {type: dict-of-lists, value: {__var: {row: {__type: xcomref, __var: {task_id: extract}}}}}}
      - data:
          dag:
            dag_id: conformance_assets
            tasks:
              $includes:
              - __var: {task_id: read, downstream_task_ids: [pair]}
              - __var: {task_id: pair, op_kwargs_expand_input: {value: {__var: {letter: [a, b], number: {__type: xcomref, __var: {task_id: read}}}}}}
