why: The options of a task, such as its retries and its pool, are part of the serialized Dag.
spec: language-sdks/native-dags.md#dag-features
proves: task-args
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
              - __var: {task_id: extract, retries: 2, pool: kit}
