sdk: go
min_airflow_version: '3.3'
supervisor_schema_version: '2026-10-30'
oldest_schema_version: '2026-06-16'
states:
  success: {supported: true, since: '3.3', sdk_version: 0.1.0}
  failed: {supported: true, since: '3.3', sdk_version: 0.1.0}
  up_for_retry: {supported: true, since: '3.3', sdk_version: 0.1.0, note: only if should_retry is set}
  skipped: {supported: true, since: '3.3', sdk_version: 0.1.0}
  deferred: {supported: true, since: '3.3', sdk_version: 0.2.0}
  up_for_reschedule: {supported: true, since: '3.3', sdk_version: 0.1.0}
  awaiting_input: {supported: true, since: '3.3', sdk_version: 0.1.0}
  removed: {supported: true, since: '3.3', sdk_version: 0.1.0, note: a task that the program does not register}
capabilities:
  mixed-lang-stub-target: {supported: true, since: '3.3', sdk_version: 0.1.0}
  taskflow-binding: {supported: true, since: '3.4', sdk_version: 0.1.0, note: with @task.runtime on Airflow 3.1 or later}
  task-logging: {supported: true, since: '3.3', sdk_version: 0.1.0, note: log/slog}
  xcom-read-write: {supported: true, since: '3.3', sdk_version: 0.1.0}
  connection-read: {supported: true, since: '3.3', sdk_version: 0.1.0}
  variable-read-write: {supported: true, since: '3.3', sdk_version: 0.1.0}
  self-contained-bundle: {supported: true, since: '3.3', sdk_version: 0.1.0, note: handoff bundle pack}
  retry-policy: {supported: true, since: '3.3', sdk_version: 0.1.0}
  task-state-store: {supported: true, since: '3.3', sdk_version: 0.2.0}
  asset-state-store: {supported: true, since: '3.3', sdk_version: 0.2.0}
  asset-event-emit: {supported: true, since: '3.3', sdk_version: 0.2.0}
  asset-event-read: {supported: true, since: '3.3', sdk_version: 0.2.0}
  dag-definition-authoring: {supported: true, since: '3.4', sdk_version: 0.1.0}
  task-args: {supported: true, since: '3.4', sdk_version: 0.1.0}
  dag-params: {supported: true, since: '3.4', sdk_version: 0.1.0}
  taskflow-dependencies: {supported: true, since: '3.4', sdk_version: 0.1.0}
  dag-test: {supported: true, since: '3.4', sdk_version: 0.1.0, note: handoff test}
  task-group: {supported: true, since: '3.4', sdk_version: 0.1.0}
  asset-scheduling: {supported: true, since: '3.4', sdk_version: 0.1.0}
  object-store: {supported: false}
  dag-args: {supported: true, since: '3.4', sdk_version: 0.2.0}
  explicit-dependencies: {supported: true, since: '3.4', sdk_version: 0.2.0}
  if-else-branching: {supported: true, since: '3.4', sdk_version: 0.2.0}
  switch-case-branching: {supported: true, since: '3.4', sdk_version: 0.2.0}
  dynamic-dag-generation: {supported: true, since: '3.4', sdk_version: 0.2.0}
  human-in-the-loop: {supported: true, since: '3.4', sdk_version: 0.2.0}
  trigger-dag-run: {supported: false}
  listeners: {supported: false}
  dag-callbacks: {supported: false}
  edge-labels: {supported: false}
  task-loops: {supported: false}
  asset-definition: {supported: false}
  mapped-tasks:
    dag-definition: {supported: true, since: '3.4', sdk_version: 0.1.0}
    stub-task-handler: {supported: false, note: not claimed because no conformance case covers it}
  asset-inlets-outlets:
    dag-definition: {supported: true, since: '3.4', sdk_version: 0.1.0}
    stub-task-handler: {supported: false, note: not claimed because no conformance case covers it}
  task-callbacks:
    dag-definition: {supported: false}
    stub-task-handler: {supported: false}
