why: Outlets are serialized, so that the UI shows which task updates an asset.
spec: reference/protocol.md#parsing-protocol
proves: asset-inlets-outlets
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
              - __var: {task_id: end.close, outlets: [{__type: asset, __var: {name: report}}]}
