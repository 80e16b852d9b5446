why: Task arguments are part of the serialized Dag, so that Airflow passes them to the task.
spec: reference/native-dags.md#parsing-protocol
proves: task-args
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
          - __var: {task_id: scale, _arg_bindings: [{name: factor, kind: literal, value: 2}]}
          - __var: {task_id: total, _arg_bindings: [{name: rows, kind: xcom, task_id: scale}]}
          - __var: {task_id: choose}
          - __var: {task_id: large}
          - __var: {task_id: small}
          - __var: {task_id: end.close}
    - $any: true
