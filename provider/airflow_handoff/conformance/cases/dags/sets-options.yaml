why: The schedule, start date and tags are part of the serialized Dag.
spec: language-sdks/native-dags.md#dag-features
proves: dag-args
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
            tags: [kit]
            start_date: 1767225600.0
            timetable: {__var: {expression: {$in: ['@daily', 0 0 * * *]}}}
