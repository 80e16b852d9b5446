# The only list of what a language SDK can claim. Everything else (checks, tables, JSON Schema, the page
# docs/language-sdks/compatibility-matrix.md) is derived from it; to add a dimension, add a line with its `since`.
#
# tier:        MUST, SHOULD or MAY as in RFC 2119
# since:       the revision of Airflow's specification in which the dimension appeared, one of `revisions`, oldest
#              first; left out, it is the oldest. A manifest that lacks a newer dimension is "undeclared", not invalid.
# gate:        while this dimension is not supported, the conditional ones are n/a, never "no"
# conditional: its tier applies only while the gate is supported
# report:      the message with which a task process reports the state
# means:       what a supporting SDK lets a task do
#
# A manifest is YAML (or JSON): sdk, min_airflow_version, supervisor_schema_version, states{}, capabilities{} (runtime and
# native together); each entry: supported (bool), since (Airflow version or null), sdk_version, note. It sits above
# whatever the SDK publishes and is not part of it.
revisions: ["3.3", main]
states:                       # what a task process can report; scheduler-owned states are out of scope
  success:                {tier: MUST,   report: "SucceedTask (a clean exit alone is not proof: Airflow 3.3.2 fails such a task)"}
  failed:                 {tier: MUST,   report: "TaskState, state failed; inferred from a non-zero exit without terminal message"}
  up_for_retry:           {tier: MUST,   report: "RetryTask while retries remain; the detail key is retry_reason"}
  skipped:                {tier: SHOULD, report: "TaskState, state skipped"}
  deferred:               {tier: MAY,    report: "DeferTask"}
  up_for_reschedule:      {tier: MAY,    report: "RescheduleTask"}
  awaiting_input:         {tier: MAY,    report: "CreateHITLDetailPayload, then AwaitInputTask"}
  removed:                {tier: MAY,    report: "TaskState, state removed"}
runtime:                      # what a task body can do while it runs
  mixed-lang-stub-target: {tier: MUST, means: "runs a task declared with @task.stub in a Python Dag"}
  taskflow-binding:       {tier: MUST, since: main, means: "literal and XCom arguments of the stub call reach the function's parameters"}
  task-logging:           {tier: MUST, means: "stdout, stderr and structured records reach the task log through --logs"}
  xcom-read-write:        {tier: MUST, means: "XComs across the Python boundary, both ways"}
  connection-read:        {tier: MUST, means: "a connection by id"}
  variable-read-write:    {tier: MUST, means: "variables: read, write, delete"}
  self-contained-bundle:  {tier: MUST, means: "dag_id, task_id and the rest are embedded in the artifact itself"}
  retry-policy:           {tier: MAY, since: main, means: "task code inspects a failure and overrides retry or fail, and the delay"}
  task-state-store:       {tier: MAY, means: "values that belong to the task and outlive a try: read, write, delete"}
  asset-state-store:      {tier: MAY, means: "values that belong to an asset: read, write, delete"}
  asset-event-emit:       {tier: MAY, means: "events of the task's outlet assets, with extra data"}
  asset-event-read:       {tier: MAY, means: "past events of an asset or an asset alias"}
native:                       # writing a whole Dag in the language
  native-dag-authoring:   {tier: SHOULD, gate: true, means: "a whole Dag is written in the language, with no Python file"}
  task-args:              {tier: MUST, conditional: true, means: "a task is called with arguments"}
  dag-params:             {tier: MUST, conditional: true, means: "a Dag declares params and its tasks read them"}
  taskflow-dependencies:  {tier: MUST, conditional: true, means: "passing a task's result to another one orders the two"}
  branching:              {tier: SHOULD, conditional: true, means: "a task chooses which of the following ones run"}
  dag-test:               {tier: SHOULD, conditional: true, means: "a Dag runs in one local process, without a deployment"}
  task-group:             {tier: MAY, conditional: true, means: "tasks are gathered into named groups"}
  dynamic-task-mapping:   {tier: MAY, conditional: true, means: "a task is expanded over a value known only at run time"}
  asset-inlets-outlets:   {tier: MAY, conditional: true, means: "tasks declare the assets they read and write"}
  asset-scheduling:       {tier: MAY, conditional: true, means: "a Dag is scheduled by assets"}
  object-store:           {tier: MAY, conditional: true, means: "files in object storage through Airflow's connections"}
