why: The program returns its native Dags, each with its location in the Dag bundle.
spec: reference/protocol.md#parsing-protocol
proves: native-dag-authoring
since: '2026-10-30'
kind: dags
expect:
  messages:
  - type: DagFileParsingResult
    fileloc: /dags/prod/team/target
    import_errors: {$in: [null, {}]}
    serialized_dags:
      $includes:
      - data:
          __version: 3
          dag:
            dag_id: conformance_dag
            fileloc: /dags/prod/team/target
            relative_fileloc: team/target
            tasks:
              $includes:
              - __var: {task_id: extract}
              - __var: {task_id: scale}
              - __var: {task_id: total}
              - __var: {task_id: choose}
              - __var: {task_id: large}
              - __var: {task_id: small}
              - __var: {task_id: end.close}
      - data:
          dag:
            dag_id: conformance_assets
            relative_fileloc: team/target
