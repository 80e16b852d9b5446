why: The arguments of a call are in the serialized Dag, in order, so that Airflow passes them. The SDK chooses their names.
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
              - __var:
                  task_id: scale
                  _arg_bindings:
                    $either:
                    - [{kind: literal, value: 2}]
                    - [{kind: xcom, task_id: extract}, {kind: literal, value: 2}]
              - __var: {task_id: total, _arg_bindings: [{name: {$any: 1}, kind: xcom, task_id: scale}]}
