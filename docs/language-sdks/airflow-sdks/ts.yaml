# The claims of Airflow's SDK 1.0.0, transcribed from its published table. The evidence is for the npm package.
sdk: ts
min_airflow_version: "3.4.0"
supervisor_schema_version: "2026-10-30"
states:
  success:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  failed:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  up_for_retry:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  skipped:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  deferred:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  up_for_reschedule:
    supported: false
  awaiting_input:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  removed:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
capabilities:
  task-logging:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  xcom-read-write:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  connection-read:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  variable-read-write:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  self-contained-bundle:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  retry-policy:
    supported: false
  task-state-store:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  asset-state-store:
    supported: false
  asset-event-emit:
    supported: false
  asset-event-read:
    supported: false
  object-store:
    supported: false
  listeners:
    supported: false
  dag-definition-authoring:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  dag-args:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  task-args:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  dag-params:
    supported: false
  dag-callbacks:
    supported: false
  explicit-dependencies:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  edge-labels:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  taskflow-dependencies:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  task-group:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  task-loops:
    supported: false
  if-else-branching:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  switch-case-branching:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  trigger-dag-run:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  dynamic-dag-generation:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  human-in-the-loop:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  dag-test:
    supported: false
  asset-definition:
    supported: false
  asset-scheduling:
    supported: false
  mixed-lang-stub-target:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  taskflow-binding:
    supported: true
    since: "3.4.0"
    sdk_version: "1.0.0"
  mapped-tasks:
    dag-definition:
      supported: false
    stub-task-handler:
      supported: false
  asset-inlets-outlets:
    dag-definition:
      supported: false
    stub-task-handler:
      supported: false
  task-callbacks:
    dag-definition:
      supported: false
    stub-task-handler:
      supported: false
