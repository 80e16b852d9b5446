# The capabilities that a language SDK can claim. The checks, tables, JSON Schema and
# docs/language-sdks/compatibility-matrix.md are derived from this list. Give each new dimension a `since`.
#
# Each dimension is listed under its first name, which the conformance cases also use. Record later names
# and other changes under `formats`. A manifest declares NAME.MODE as `NAME: {MODE: ...}`.
#
# tier:        MUST, SHOULD or MAY, as in RFC 2119.
# since:       The revision of Airflow's specification that added the dimension. Defaults to the first of
#              `revisions`. A manifest in an earlier format can omit it, and shows it as undeclared.
# gate:        If this dimension is not supported, the conditional ones are not applicable.
# conditional: The tier applies only if the gate dimension is supported.
# unconditional_since: The condition does not apply to a manifest that declares a dimension of this revision.
# report:      The message that a task sends to report the state.
# means:       A description of the capability.
#
# See capabilities.schema.json for the manifest format. Its `capabilities` section contains every group except
# `states`. A manifest belongs in the SDK's repository and is not part of the published package.
revisions: ["3.3", main, "3.4", "3.5"]
implied_mode: native          # NAME.native is the dimension NAME.
states:                       # States that a task can report, excluding those set by the scheduler.
  success:                {tier: MUST,   report: "SucceedTask (a clean exit alone is not proof: Airflow 3.3.2 fails such a task)"}
  failed:                 {tier: MUST,   report: "TaskState, state failed; inferred from a non-zero exit without terminal message"}
  up_for_retry:           {tier: MUST,   report: "RetryTask while retries remain; the detail key is retry_reason"}
  skipped:                {tier: SHOULD, report: "TaskState, state skipped"}
  deferred:               {tier: MAY,    report: "DeferTask"}
  up_for_reschedule:      {tier: MAY,    report: "RescheduleTask"}
  awaiting_input:         {tier: MAY,    report: "CreateHITLDetailPayload, then AwaitInputTask"}
  removed:                {tier: MAY,    report: "TaskState, state removed"}
runtime:                      # Features available to a running task.
  mixed-lang-stub-target: {tier: MUST, means: "Run a task that a Python Dag declares with @task.stub"}
  taskflow-binding:       {tier: MUST, since: main, means: "Bind the literal and XCom arguments of a stub call to function parameters"}
  task-logging:           {tier: MUST, means: "Send stdout, stderr and structured records (through --logs) to the task log"}
  xcom-read-write:        {tier: MUST, means: "Exchange XComs with Python tasks in both directions"}
  connection-read:        {tier: MUST, means: "Get a connection by ID"}
  variable-read-write:    {tier: MUST, means: "Read, write and delete variables"}
  self-contained-bundle:  {tier: MUST, means: "Embed Dag IDs, task IDs and other metadata in the bundle"}
  retry-policy:           {tier: MAY, since: main, means: "Inspect a failure in task code and decide whether and when to retry"}
  task-state-store:       {tier: MAY, means: "Read, write and delete task state that persists across tries"}
  asset-state-store:      {tier: MAY, means: "Read, write and delete asset state"}
  asset-event-emit:       {tier: MAY, means: "Emit asset events, also for aliases, while the task runs"}
  asset-event-read:       {tier: MAY, means: "Read past events of an asset or asset alias"}
  dynamic-task-mapping.stub: {tier: MAY, since: "3.4", means: "Run a mapped stub task with its arguments"}
  asset-inlets-outlets.stub: {tier: MAY, since: "3.4", means: "Use the inlets and outlets that a stub task declares"}
  listeners:              {tier: MAY, since: "3.4", means: "Report a task to Airflow's listeners, such as OpenLineage"}
  task-callbacks.stub-task-handler: {tier: MAY, since: "3.4", means: "Run callbacks when a stub task succeeds, fails or is retried"}
  custom-xcom-backend:    {tier: MAY, since: "3.5", means: "Store and load XComs through the configured XCom backend"}
  dag-result.stub-task-handler: {tier: MAY, since: "3.5", means: "Make a stub task's value the result of the Dag run"}
native:                       # Features for authoring native Dags.
  native-dag-authoring:   {tier: SHOULD, gate: true, means: "Define a Dag in the SDK's language, without a Python file"}
  task-args:              {tier: MUST, conditional: true, means: "Set task options such as retries, pool and queue"}
  dag-params:             {tier: MUST, conditional: true, means: "Declare Dag params"}
  taskflow-dependencies:  {tier: MUST, conditional: true, means: "Create a dependency by passing one task's result to another as an argument"}
  branching:              {tier: SHOULD, conditional: true, means: "Choose which downstream tasks run"}
  dag-test:               {tier: SHOULD, conditional: true, means: "Run a complete Dag locally, in the order of its dependencies"}
  task-group:             {tier: MAY, conditional: true, means: "Organize tasks in task groups"}
  dynamic-task-mapping:   {tier: MAY, conditional: true, means: "Expand a task over a value that is known only at run time"}
  asset-inlets-outlets:   {tier: MAY, conditional: true, means: "Declare a task's inlets and outlets, and emit events for the outlets"}
  asset-scheduling:       {tier: MAY, conditional: true, means: "Schedule a Dag on asset events, including those of a watcher"}
  object-store:           {tier: MAY, conditional: true, unconditional_since: "3.4", means: "Access object storage through Airflow connections"}
  dag-args:               {tier: MUST, conditional: true, since: "3.4", means: "Set Dag options such as the schedule, start date and tags"}
  explicit-dependencies:  {tier: MUST, conditional: true, since: "3.4", means: "Order tasks without passing data between them"}
  if-else-branching:      {tier: SHOULD, conditional: true, since: "3.4", means: "Run one of two branches, depending on a condition"}
  switch-case-branching:  {tier: SHOULD, conditional: true, since: "3.4", means: "Run one of several branches, depending on a value"}
  trigger-dag-run:        {tier: MAY, conditional: true, since: "3.4", means: "Declare a task that triggers another Dag"}
  dynamic-dag-generation: {tier: MAY, conditional: true, since: "3.4", means: "Generate several Dags from code in one bundle"}
  human-in-the-loop:      {tier: MAY, conditional: true, since: "3.4", means: "Declare a task that waits for human input"}
  dag-callbacks:          {tier: MAY, conditional: true, since: "3.4", means: "Run callbacks when a Dag run succeeds or fails"}
  edge-labels:            {tier: MAY, conditional: true, since: "3.4", means: "Label the dependency between two tasks"}
  task-loops:             {tier: MAY, conditional: true, since: "3.4", means: "Repeat a task group at run time"}
  asset-definition:       {tier: MAY, conditional: true, since: "3.4", means: "Define assets, aliases, conditions and partition mappers"}
  task-callbacks.dag-definition: {tier: MAY, conditional: true, since: "3.4", means: "Run callbacks when a task succeeds, fails or is retried"}
  timetable:              {tier: MAY, conditional: true, since: "3.5", means: "Schedule a Dag with any built-in timetable, or one from a plugin"}
  setup-teardown:         {tier: MAY, conditional: true, since: "3.5", means: "Declare setup and teardown tasks"}
  task-test:              {tier: SHOULD, conditional: true, since: "3.5", means: "Run one task of a Dag locally, as Airflow runs it"}
  dag-result.dag-definition: {tier: MAY, conditional: true, since: "3.5", means: "Make a task's value the result of the Dag run"}

# The formats after the first, by revision and oldest first. Each builds on the one before it. A manifest is in
# the newest format from which it uses a `name`.
#
# groups:         All groups in display order. A new group needs a title.
# renamed_groups: The new name of a group, which keeps its dimensions.
# changes:        A new `name`, `group`, `tier` or `conditional`, by the dimension's first name. A dimension with
#                 `replaced_by` is optional, and its cases count for the first replacement if it is omitted.
formats:
  "3.4":
    groups: {states: null, runtime: null, dag-definition: Dag definition, stub-task-handler: Stub task handlers}
    renamed_groups: {native: dag-definition}
    changes:
      native-dag-authoring:      {name: dag-definition-authoring}
      branching:                 {replaced_by: [if-else-branching, switch-case-branching]}
      object-store:              {group: runtime, conditional: false}
      dynamic-task-mapping:      {name: mapped-tasks.dag-definition}
      asset-inlets-outlets:      {name: asset-inlets-outlets.dag-definition}
      mixed-lang-stub-target:    {group: stub-task-handler}
      taskflow-binding:          {group: stub-task-handler}
      dynamic-task-mapping.stub: {group: stub-task-handler, name: mapped-tasks.stub-task-handler}
      asset-inlets-outlets.stub: {group: stub-task-handler, name: asset-inlets-outlets.stub-task-handler}
      task-callbacks.stub-task-handler: {group: stub-task-handler}
      dag-result.stub-task-handler: {group: stub-task-handler}
