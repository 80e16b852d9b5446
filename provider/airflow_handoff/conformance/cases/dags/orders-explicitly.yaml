why: A task can depend on another task without receiving its result.
spec: language-sdks/native-dags.md#dag-features
proves: explicit-dependencies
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
              - __var: {task_id: large, downstream_task_ids: [end.close]}
