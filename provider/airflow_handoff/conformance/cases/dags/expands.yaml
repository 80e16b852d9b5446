why: Mapped tasks are serialized so that Airflow creates an instance for each item or combination of items.
spec: reference/native-dags.md#parsing-protocol
proves: dynamic-task-mapping
since: '2026-10-30'
kind: dags
expect:
  messages:
  - type: DagFileParsingResult
    serialized_dags:
    - data:
        dag:
          tasks:
          - __var: {task_id: extract}
          - __var: {task_id: scale, _is_mapped: true, op_kwargs_expand_input: {type: dict-of-lists, value: {__var: {row: {__type: xcomref, __var: {task_id: extract}}}}}}
          - __var: {task_id: total}
          - __var: {task_id: choose}
          - __var: {task_id: large}
          - __var: {task_id: small}
          - __var: {task_id: end.close}
    - data:
        dag:
          tasks:
          - __var: {task_id: read, downstream_task_ids: [pair]}
          - __var: {task_id: pair, op_kwargs_expand_input: {value: {__var: {letter: [a, b], number: {__type: xcomref, __var: {task_id: read}}}}}}
