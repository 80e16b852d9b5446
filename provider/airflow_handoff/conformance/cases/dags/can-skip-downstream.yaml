why: A branching task is serialized with `_can_skip_downstream`. Otherwise the scheduler ignores its decision after a clear.
spec: reference/protocol.md#parsing-protocol
proves: branching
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
              - __var: {task_id: choose, _can_skip_downstream: true}
