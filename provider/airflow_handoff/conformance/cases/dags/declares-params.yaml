why: The Dag declares its params, so that the trigger form shows them.
spec: reference/protocol.md#parsing-protocol
proves: dag-params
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
            params: [[limit, {default: 3}]]
