why: A task can depend on another task without receiving its result.
spec: language-sdks/native-dags.md#dag-features
proves: explicit-dependencies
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
          - __var: {task_id: large, downstream_task_ids: [end.close]}
          - __var: {task_id: small}
          - __var: {task_id: end.close}
    - $any: true
