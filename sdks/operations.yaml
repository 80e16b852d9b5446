# Task operations and their names in each SDK. An empty list means that the SDK has no dedicated API.
# tests/unit/sdks/test_operations.py compares this file with the sources.
- do: Register a task
  python: [task, Task]
  rust: [Tasks::new, Tasks::task, Tasks::run, Tasks::manifest]
  go: [New, Tasks.Task, Tasks.Run, Typed, TypedWithDefaults, Returning, TypedAction, Action]
- do: Resume after a deferral
  python: [Task.resume]
  rust: [Tasks::resume]
  go: [Tasks.Resume]
- do: Set a retry policy
  python: [Task.retry_policy, Retry, Fail]
  rust: [Tasks::retry_policy, Decision]
  go: [Tasks.RetryPolicy]
- do: Skip the task
  python: [Skip]
  rust: [TaskError::skip]
  go: [Skip]
- do: Fail without retries
  python: [Fail]
  rust: [TaskError::fail_without_retry]
  go: [Fail]
- do: Fail with a message
  python: [SdkError]
  rust: [TaskError::message, Fallible, TaskError::boxed]
  go: [Function]
- do: Retry, optionally with a custom delay
  python: [Retry]
  rust: [TaskError::retry, TaskError::retry_after]
  go: [Retry, RetryAfter]
- do: Defer to a trigger
  python: [defer]
  rust: [Context::defer, Defer::new, Defer::trigger_kwargs, Defer::kwargs, Defer::timeout, Defer::until, Defer::for_duration, TaskError::is_suspended]
  go: [Defer, DeferUntil]
- do: Detect a failed trigger
  python: [TriggerFailed]
  rust: [TriggerFailed]
  go: [ErrTriggerFailed]
- do: Reschedule
  python: [reschedule]
  rust: [Context::reschedule, When]
  go: [Reschedule]
- do: Request human input
  python: [ask_human]
  rust: [Context::ask_human, Question::new, Question::options, Question::body, Question::defaults, Question::multiple, Question::field, Question::form, Question::assigned_to, Question::timeout, Question::strict, Field::new, Field::value, Field::description, Field::schema]
  go: [Context.AskHuman, Question]
- do: Read the answer
  python: [Answer, Answer.choice]
  rust: [Answer, Answer::choice, Answer::field]
  go: [Answer, Answer.Choice]
- do: Detect a request that timed out
  python: [HumanTimeout]
  rust: [HumanTimeout]
  go: [ErrFail]
- do: Get the context
  python: [Context, current_context]
  rust: [Context]
  go: [Context]
- do: Identify the task instance
  python: [Context.ti_id, Context.dag_id, Context.task_id, Context.run_id, Context.try_number, Context.max_tries, Context.map_index, Context.should_retry, Context.reschedule_count, Context.dag_run, Context.logical_date]
  rust: [Context::ti_id, Context::dag_id, Context::task_id, Context::run_id, Context::try_number, Context::max_tries, Context::map_index, Context::should_retry, Context::reschedule_count, Context::dag_run, Context::logical_datetime]
  go: [Context]
- do: Read the run's conf
  python: [Context.conf]
  rust: [Context::conf]
  go: [Context.Conf]
- do: Read the startup message
  python: [Context.startup]
  rust: [Context::startup]
  go: [Context.Startup]
- do: Pull an XCom
  python: [XComs.pull]
  rust: [Context::xcom, XCom::get, XCom::key, XCom::map_index, XCom::run, XCom::include_prior_dates]
  go: [Pull, RawValue, Opaque]
- do: Pull the XComs of all mapped instances
  python: [XComs.pull_all]
  rust: [XCom::all]
  go: [PullAll, PullAllFrom]
- do: Push an XCom
  python: [XComs.push, XComs.push_result]
  rust: [Context::push]
  go: [Context.Push]
- do: Delete an XCom
  python: [XComs.delete]
  rust: [Context::delete_xcom]
  go: []
- do: Read a variable
  python: [Variables.get]
  rust: [Context::variable, Context::variable_if_set]
  go: [Context.Variable]
- do: Read a JSON variable
  python: [Variables.get]
  rust: [Context::variable_json, Context::variable_json_if_set]
  go: [Context.VariableJSON]
- do: Set a variable
  python: [Variables.set]
  rust: [Context::set_variable, Context::set_variable_json]
  go: [Context.SetVariable]
- do: Delete a variable
  python: [Variables.delete]
  rust: [Context::delete_variable]
  go: [Context.DeleteVariable]
- do: List variables
  python: [Variables.keys]
  rust: [Context::variable_keys]
  go: []
- do: Read a connection
  python: [Context.connection, Connection]
  rust: [Context::connection, Connection]
  go: [Context.Connection, Connection.URL]
- do: Parse a connection's extra
  python: [Connection.extra_json]
  rust: [ConnectionResult::extra_json]
  go: [Connection.ExtraInto]
- do: Use the task state store
  python: [Context.state, TaskStore.get, TaskStore.set, TaskStore.delete, TaskStore.clear]
  rust: [Context::state, TaskStore::get, TaskStore::set, TaskStore::delete, TaskStore::clear]
  go: [Context.State, TaskStore]
- do: Use an asset's state store
  python: [Context.asset_state, AssetStore.get, AssetStore.set, AssetStore.delete, AssetStore.clear]
  rust: [Context::asset_state, AssetStore::get, AssetStore::set, AssetStore::delete, AssetStore::clear]
  go: [Context.AssetState, AssetStore]
- do: Look up an asset
  python: [Assets.get]
  rust: [Context::asset, AssetRef]
  go: []
- do: Emit an asset event
  python: [Assets.emit]
  rust: [Context::emit, Context::emit_event, Emission::of, Emission::extra, Emission::partition_key, Emission::alias]
  go: [Context.Emit]
- do: Read asset events
  python: [Assets.events]
  rust: [Context::asset_events, Context::alias_events, AssetEvents::after, AssetEvents::before, AssetEvents::limit, AssetEvents::newest_first, AssetEvents::get]
  go: [Context.AssetEvents, Context.AliasEvents]
- do: Mask a secret in the log
  python: [Context.mask_secret]
  rust: [Context::mask_secret]
  go: [Context.MaskSecret]
- do: Label a mapped instance
  python: [Context.set_map_index_label]
  rust: [Context::set_map_index_label]
  go: [Context.SetMapIndexLabel]
- do: Set the run's note
  python: [Context.set_run_note]
  rust: [Context::set_run_note]
  go: [Context.SetRunNote]
- do: Skip downstream tasks
  python: [Context.skip_downstream]
  rust: [Context::skip_downstream, Downstream]
  go: []
- do: Send any other request
  python: [Context.request]
  rust: [Context::client, Client::request, Client::ask]
  go: [Send, Context.Request]
- do: Handle an error response
  python: [SupervisorError, NotFound, ApiServerError]
  rust: [Error, Error::is_not_found]
  go: [RequestError, IsNotFound]
- do: Detect a lost connection
  python: [ConnectionLost]
  rust: [Error]
  go: [ErrConnectionLost]
- do: Detect an invalid value
  python: [NotJsonSafe, BindingError]
  rust: [Error, TaskResult]
  go: []
- do: Define a native Dag
  python: [dag, Param, TaskGroup, Asset, Context.dag]
  rust: [Dag::new, Dag::schedule, Schedule, Dag::timezone, Dag::param, Dag::param_with, Dag::task, Dag::group, Dag::run, Group::task, Group::group, Tasks::dag]
  go: [NewDag, Dag.Task, Dag.Group, Dag.Run, Tasks.Dag]
- do: Set arguments and dependencies
  python: [task]
  rust: [Argument, DagTask::arg, DagTask::expand, DagTask::after, DagTask::as_setup, DagTask::as_teardown, DagTask::inlet, DagTask::outlet, DagTask::resume, DagTask::retry_policy]
  go: [DagTask.Arg, DagTask.Expand, DagTask.After, DagTask.Inlet, DagTask.Outlet]
- do: Branch or request an approval
  python: [Context.follow]
  rust: [Dag::branch, Dag::approval, Context::follow]
  go: [Dag.Branch, Dag.Approval, Context.Follow]
- do: Read Dag params
  python: [Context.params]
  rust: [Context::param]
  go: [Context.Param]
- do: Clean up after cancellation
  python: []
  rust: [Context::cancellation, CancellationToken::is_cancelled, CancellationToken::check, CancellationToken::sleep, CancellationToken::cancel, Cancelled, Tasks::grace_period]
  go: [Context, Tasks.GracePeriod]
- do: Write dates, decimals and UUIDs
  python: [XComs.push]
  rust: [DateTime, ZonedDateTime, Date, TimeDelta, Decimal, Uuid]
  go: [DateTime, Date, TimeDelta, Decimal, UUID]
- do: Unit-test a task
  python: [TestContext]
  rust: [TestContext::new, TestContext::param, TestContext::xcom, TestContext::keyed_xcom, TestContext::variable, TestContext::connection, TestContext::build]
  go: [NewTestContext]
- do: Answer a task's questions in a test
  python: [TestContext]
  rust: [TestContext::run, TestRun, TestAnswer::choose, TestAnswer::time_out, TestAnswer::and, TestAnswer::by, TestAnswer::field]
  go: [RunTest, TestRun]
- do: Request an approval with a policy
  python: [approval]
  rust: [Dag::approval_with, Dag::approve_value, ApprovalPolicy, Notifier, EscalationStep]
  go: [Dag.ApprovalWith, Dag.ApproveValue, ApprovalPolicy, Notifier, EscalationStep]
