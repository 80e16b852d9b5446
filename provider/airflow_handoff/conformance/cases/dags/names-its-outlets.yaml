why: Outlets are serialized, so that the UI shows which task updates an asset.
spec: reference/native-dags.md#parsing-protocol
proves: asset-inlets-outlets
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
          - __var: {task_id: choose}
          - __var: {task_id: large}
          - __var: {task_id: small}
          - __var: {task_id: end.close, outlets: [{__type: asset, __var: {name: report}}]}
    - $any: true
