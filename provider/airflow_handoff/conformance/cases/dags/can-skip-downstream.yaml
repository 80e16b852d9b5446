why: A branching task is serialized with `_can_skip_downstream`. Otherwise the scheduler ignores its decision after a clear.
spec: reference/native-dags.md#parsing-protocol
proves: branching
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
          - __var: {task_id: scale}
          - __var: {task_id: total}
          - __var: {task_id: choose, _can_skip_downstream: true}
          - __var: {task_id: large}
          - __var: {task_id: small}
          - __var: {task_id: end.close}
    - $any: true
