why: The program returns its native Dags, each with its location in the Dag bundle.
spec: reference/native-dags.md#parsing-protocol
proves: native-dag-authoring
since: '2026-10-30'
kind: dags
expect:
  messages:
  - type: DagFileParsingResult
    fileloc: /dags/prod/team/target
    import_errors: {$absent: true}
    serialized_dags:
    - data:
        __version: 3
        dag: {dag_id: conformance_dag, fileloc: /dags/prod/team/target, relative_fileloc: team/target, tags: [kit]}
    - data:
        dag: {dag_id: conformance_assets}
