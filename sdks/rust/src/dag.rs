use std::cell::RefCell;
use std::collections::BTreeSet;
use std::panic::Location;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Map, Value as Json, json};

use crate::approval::ApprovalPolicy;
use crate::assets::AssetRef;
use crate::context::Context;
use crate::fragments;
use crate::handler::{Body, Handler};
use crate::human::Question;
use crate::outcome::{Decision, TaskError, TaskResult};
use crate::plan::{Definition, Source, TaskDefinition};
use crate::tasks::{Task, Tasks};
use crate::time;
use crate::value::Value;

/// A native Dag: its schedule, tasks and dependencies.
///
/// ```no_run
/// use airflow_handoff_sdk::{Context, Dag, TaskResult};
/// # #[derive(serde::Deserialize)]
/// # struct Given { rows: Vec<i64>, limit: usize }
/// # fn extract(_: &Context) -> TaskResult<Vec<i64>> { Ok(vec![1, 2, 3]) }
/// # fn total(_: &Context, given: Given) -> TaskResult<i64> { Ok(given.rows.iter().take(given.limit).sum()) }
///
/// fn main() -> std::process::ExitCode {
///     let sales = Dag::new("sales").schedule("@daily").start_date("2026-01-01");
///     let rows = sales.task("extract", extract).retries(2);
///     sales.task("total", total).arg("rows", rows).arg("limit", 2);
///     sales.run()
/// }
/// ```
///
/// Airflow shows errors in the definition as import errors, with their source line.
pub struct Dag {
    id: String,
    plan: RefCell<Plan>,
}

#[derive(Default)]
struct Plan {
    options: Map<String, Json>,
    schedule: Schedule,
    timezone: Option<String>,
    /// Name, default and schema.
    params: Vec<(String, Json, Json)>,
    groups: BTreeSet<String>,
    steps: Vec<Step>,
    problems: Vec<String>,
    location: String,
    /// `ApprovalOperator` arguments by task ID.
    approvals: Map<String, Json>,
}

#[derive(Default)]
struct Step {
    id: String,
    options: Map<String, Json>,
    upstream: BTreeSet<usize>,
    bindings: Vec<Json>,
    expanded: Vec<(String, Source)>,
    inlets: Vec<Json>,
    outlets: Vec<Json>,
    branches: bool,
    approves: bool,
    task: Task,
}

/// A task of a [`Dag`].
#[derive(Clone, Copy)]
pub struct DagTask<'a> {
    dag: &'a Dag,
    index: usize,
}

/// A task group. The IDs of its tasks are prefixed with the group's ID.
pub struct Group<'a> {
    dag: &'a Dag,
    id: String,
}

/// When a Dag runs.
#[derive(Default, Clone)]
pub enum Schedule {
    /// Only when it is triggered.
    #[default]
    Never,
    /// A cron expression, or a preset such as `@daily`, `@once` or `@continuous`.
    Cron(String),
    /// At a fixed interval.
    Every(Duration),
    /// When all of the named assets have been updated.
    Assets(Vec<String>),
}

impl From<&str> for Schedule {
    fn from(cron: &str) -> Self {
        Schedule::Cron(cron.to_owned())
    }
}

impl From<Duration> for Schedule {
    fn from(pause: Duration) -> Self {
        Schedule::Every(pause)
    }
}

impl From<AssetRef<'_>> for Schedule {
    fn from(asset: AssetRef<'_>) -> Self {
        Schedule::from([asset])
    }
}

impl<const N: usize> From<[AssetRef<'_>; N]> for Schedule {
    fn from(assets: [AssetRef<'_>; N]) -> Self {
        Schedule::Assets(assets.iter().map(|asset| asset.text().to_owned()).collect())
    }
}

/// An argument of a task: a value, or another task, which represents its return value.
pub trait Argument {
    #[doc(hidden)]
    fn source(self) -> Result<(Option<usize>, Json), String>;
}

impl Argument for DagTask<'_> {
    fn source(self) -> Result<(Option<usize>, Json), String> {
        Ok((Some(self.index), self.dag.id.as_str().into()))
    }
}

impl<T: Serialize> Argument for T {
    fn source(self) -> Result<(Option<usize>, Json), String> {
        to_checked_json(self).map(|value| (None, value))
    }
}

/// Converts a value to JSON. `serde_json` alone would turn NaN into null.
fn to_checked_json(value: impl Serialize) -> Result<Json, String> {
    crate::ser::to_bytes(&value).map_err(|error| error.to_string())?;
    serde_json::to_value(value).map_err(|error| error.to_string())
}

/// Wraps a task function so that the task IDs that it returns are followed.
fn wrap_branch(body: Body) -> Body {
    Box::new(move |context, arguments| {
        let result = body(context, arguments)?;
        let chosen = Value::decode(&result)?;
        let ids = match &chosen {
            Value::Nil => Some(Vec::new()),
            Value::Array(items) => items.iter().map(Value::as_str).collect(),
            single => single.as_str().map(|id| vec![id]),
        };
        let invalid = || format!("a branch must return a task ID or a list of task IDs, got {chosen}");
        context.follow(&ids.ok_or_else(invalid)?)?;
        Ok(result)
    })
}

impl Dag {
    /// Creates a Dag with no tasks and no schedule.
    #[track_caller]
    pub fn new(id: impl Into<String>) -> Dag {
        crate::execute::report_early_panics();
        let plan = Plan { location: Location::caller().to_string(), ..Plan::default() };
        let dag = Dag { id: id.into(), plan: plan.into() };
        dag.check_id(&dag.id);
        dag
    }

    /// Sets the schedule to a cron expression, a preset, an interval or assets.
    #[track_caller]
    pub fn schedule(self, schedule: impl Into<Schedule>) -> Self {
        let schedule = schedule.into();
        if let Schedule::Cron(text) = &schedule
            && !(5..=7).contains(&text.split_whitespace().count())
        {
            self.check_choice(
                &fragments::schedule_presets(),
                text,
                "schedule",
                "a cron expression or one of",
            );
        }
        self.plan.borrow_mut().schedule = schedule;
        self
    }

    /// Sets the time zone of the schedule, such as `Europe/Berlin`. The default is UTC.
    pub fn timezone(self, name: impl Into<String>) -> Self {
        self.plan.borrow_mut().timezone = Some(name.into());
        self
    }

    /// Declares a Dag param and its default value. Tasks read it with [`Context::param`].
    #[track_caller]
    pub fn param(self, name: &str, default: impl Serialize) -> Self {
        self.param_with(name, default, json!({}))
    }

    /// Declares a param with a JSON schema. The trigger form shows the schema's `description`.
    #[track_caller]
    pub fn param_with(self, name: &str, default: impl Serialize, schema: Json) -> Self {
        let location = Location::caller();
        match to_checked_json(default) {
            Ok(value) => self.plan.borrow_mut().params.push((name.into(), value, schema)),
            Err(error) => self.add_problem(location, format!("invalid param {name}: {error}")),
        }
        self
    }

    /// Adds a task.
    #[track_caller]
    pub fn task<K>(&self, id: &str, body: impl Handler<K>) -> DagTask<'_> {
        let location = Location::caller();
        self.check_id(id);
        let mut plan = self.plan.borrow_mut();
        if plan.steps.iter().any(|step| step.id == id) {
            plan.problems.push(format!("{location}: duplicate task ID {id}"));
        }
        let task = Task { body: Some(body.into_body().0), ..Task::default() };
        plan.steps.push(Step { id: id.into(), task, ..Step::default() });
        DagTask { dag: self, index: plan.steps.len() - 1 }
    }

    /// Adds a branching task. The function returns the ID of the direct downstream task to run, or a list of
    /// IDs.
    #[track_caller]
    pub fn branch<K>(&self, id: &str, body: impl Handler<K>) -> DagTask<'_> {
        let task = self.task(id, body);
        task.step(|step| {
            step.branches = true;
            step.task.body = step.task.body.take().map(wrap_branch);
        });
        task
    }

    /// Adds an approval task. If the request is rejected, its direct downstream tasks are skipped.
    ///
    /// Prefer [`Dag::approve_value`] or [`Dag::approval_with`]. Unlike them, this task has no policy and
    /// releases no value, but it also runs under Airflow's coordinator. If the question changes while it is
    /// pending, it is [asked once more](Question::strict).
    #[track_caller]
    pub fn approval(
        &self,
        id: &str,
        question: impl Fn(&Context) -> TaskResult<Question> + Send + Sync + 'static,
    ) -> DagTask<'_> {
        let task = self.task(id, move |context: &Context| {
            let question = question(context)?.options(["Approve", "Reject"]);
            let answer = context.ask_human(question.mark_as_only_question())?;
            if answer.choice() != "Approve" {
                context.follow(&[])?;
            }
            Ok(answer.choice().to_owned())
        });
        task.step(|step| step.approves = true);
        task
    }

    /// Adds an approval task with a policy. It requires Handoff's `ExecutableCoordinator`.
    #[track_caller]
    pub fn approval_with(&self, id: &str, policy: ApprovalPolicy) -> DagTask<'_> {
        const UNSUPPORTED: &str =
            "An approval policy requires Handoff's ExecutableCoordinator and an up-to-date bundle manifest.";
        self.plan.borrow_mut().approvals.insert(id.into(), policy.0);
        self.task(id, |_: &Context| Err::<(), _>(TaskError::fail_without_retry(UNSUPPORTED)))
    }

    /// Adds an approval that shows the result of a task, and returns exactly that value once it is approved.
    ///
    /// Pass the approval as an argument to the tasks that use the value.
    ///
    /// ```
    /// # use airflow_handoff_sdk::{ApprovalPolicy, Context, Dag};
    /// #[derive(serde::Deserialize)]
    /// struct Payment {
    ///     amount: i64,
    /// }
    ///
    /// let dag = Dag::new("payment");
    /// let total = dag.task("total", |_: &Context| Ok(4200));
    /// let approved = dag.approve_value("approve", total, ApprovalPolicy::new("Pay this amount?"));
    /// dag.task("pay", |_: &Context, payment: Payment| Ok(payment.amount)).arg("amount", approved);
    /// ```
    #[track_caller]
    pub fn approve_value<'a>(&'a self, id: &str, value: DagTask<'a>, policy: ApprovalPolicy) -> DagTask<'a> {
        let source = value.step(|step| step.id.clone());
        self.approval_with(id, policy.option("value_of", source)).after(value)
    }

    /// Adds a task group.
    #[track_caller]
    pub fn group(&self, id: &str) -> Group<'_> {
        self.check_id(id);
        self.plan.borrow_mut().groups.extend((!id.is_empty()).then(|| id.to_owned()));
        Group { dag: self, id: id.into() }
    }

    /// Runs a program that consists of this Dag. See [`Tasks::run`].
    pub fn run(self) -> std::process::ExitCode {
        Tasks::new().dag(self).run()
    }

    #[track_caller]
    pub(crate) fn set(self, name: &str, value: impl Into<Json>) -> Self {
        match value.into() {
            Json::Null => self.add_problem(Location::caller(), format!("{name}: {NO_VALUE}")),
            value => drop(self.plan.borrow_mut().options.insert(name.into(), value)),
        }
        self
    }

    #[track_caller]
    fn check_id(&self, id: &str) {
        if id.is_empty()
            || !id.chars().all(|character| character.is_alphanumeric() || "_.-".contains(character))
        {
            let text = format!("invalid ID {id:?}: use only letters, digits, dashes, dots and underscores");
            self.add_problem(Location::caller(), text);
        }
    }

    #[track_caller]
    fn check_choice(&self, choices: &Json, value: &str, name: &str, expected: &str) {
        let choices: Vec<_> = choices.as_array().into_iter().flatten().filter_map(Json::as_str).collect();
        if !choices.contains(&value) {
            let text = format!("invalid {name} {value:?}: expected {expected} {}", choices.join(", "));
            self.add_problem(Location::caller(), text);
        }
    }

    fn add_problem(&self, location: &Location<'_>, text: String) {
        self.plan.borrow_mut().problems.push(format!("{location}: {text}"));
    }
}

const NO_VALUE: &str = "expected a valid date such as 2026-12-24 or 2026-12-24T09:00:00Z";

impl Group<'_> {
    /// Adds a task to the group.
    #[track_caller]
    pub fn task<K>(&self, id: &str, body: impl Handler<K>) -> DagTask<'_> {
        self.dag.task(&format!("{}.{id}", self.id), body)
    }

    /// Adds a nested group.
    #[track_caller]
    pub fn group(&self, id: &str) -> Group<'_> {
        self.dag.group(&format!("{}.{id}", self.id))
    }
}

impl<'a> DagTask<'a> {
    /// Passes an argument to the task. If the value is a task, it becomes an upstream task and its result is
    /// passed.
    #[track_caller]
    pub fn arg(self, name: &str, value: impl Argument) -> Self {
        match self.from(name, value) {
            Some(Source::Task(task_id)) => {
                self.step(|step| {
                    step.bindings.push(json!({"name": name, "kind": "xcom", "task_id": task_id}))
                });
            }
            Some(Source::Literal(value)) => {
                self.step(|step| {
                    step.bindings.push(json!({"name": name, "kind": "literal", "value": value}))
                });
            }
            None => {}
        }
        self
    }

    /// Maps the task over a list, a map or the result of another task. Multiple calls create the cross product,
    /// in which the last list varies fastest.
    #[track_caller]
    pub fn expand(self, name: &str, items: impl Argument) -> Self {
        let location = Location::caller();
        let Some(source) = self.from(name, items) else { return self };
        if matches!(&source, Source::Literal(items) if !items.is_array() && !items.is_object()) {
            self.dag.add_problem(location, format!("{name}: expected a list to expand over"));
        }
        self.step(|step| step.expanded.push((name.into(), source)));
        self
    }

    #[track_caller]
    fn from(self, name: &str, value: impl Argument) -> Option<Source> {
        match value.source() {
            Ok((Some(_), other)) if other != self.dag.id.as_str() => {
                self.dag.add_problem(Location::caller(), format!("{name} belongs to another Dag"));
                None
            }
            Ok((Some(index), _)) => {
                self.after(DagTask { dag: self.dag, index });
                Some(Source::Task(DagTask { dag: self.dag, index }.step(|step| step.id.clone())))
            }
            Ok((None, value)) => Some(Source::Literal(value)),
            Err(error) => {
                self.dag.add_problem(Location::caller(), format!("invalid argument {name}: {error}"));
                None
            }
        }
    }

    /// Adds an upstream task.
    #[track_caller]
    pub fn after(self, other: DagTask<'a>) -> Self {
        if std::ptr::eq(self.dag, other.dag) {
            self.step(|step| step.upstream.insert(other.index));
        } else {
            let id = other.step(|step| step.id.clone());
            self.dag.add_problem(Location::caller(), format!("{id} belongs to another Dag"));
        }
        self
    }

    /// Marks the task as a setup task, which is cleared together with its downstream tasks.
    pub fn as_setup(self) -> Self {
        self.set("is_setup", true)
    }

    /// Marks the task as the teardown of the setup tasks. It runs even if the tasks in between fail.
    #[track_caller]
    pub fn as_teardown(self, setups: impl IntoIterator<Item = DagTask<'a>>) -> Self {
        let cleaning = self.set("is_teardown", true).trigger_rule("all_done_setup_success");
        setups.into_iter().fold(cleaning, |task, setup| task.after(setup.as_setup()))
    }

    /// Declares that the task reads an asset.
    pub fn inlet(self, asset: AssetRef<'_>) -> Self {
        self.step(|step| step.inlets.push(fragments::asset(asset.text())));
        self
    }

    /// Declares that the task updates an asset. Each success creates an asset event.
    pub fn outlet(self, asset: AssetRef<'_>) -> Self {
        self.step(|step| step.outlets.push(fragments::asset(asset.text())));
        self
    }

    /// Registers a function that runs after a deferral. See [`Tasks::resume`].
    pub fn resume<K>(self, name: &str, body: impl Handler<K>) -> Self {
        let body = body.into_body().0;
        self.step(|step| {
            step.task.resumes.insert(name.into(), if step.branches { wrap_branch(body) } else { body })
        });
        self
    }

    /// Sets the retry policy of the task.
    pub fn retry_policy(
        self,
        policy: impl Fn(&TaskError, &Context) -> Decision + Send + Sync + 'static,
    ) -> Self {
        self.step(|step| step.task.policy = Some(Box::new(policy)));
        self
    }

    #[track_caller]
    pub(crate) fn set(self, name: &str, value: impl Into<Json>) -> Self {
        let value = value.into();
        if name == "trigger_rule" {
            self.dag.check_choice(
                &fragments::trigger_rules(),
                value.as_str().unwrap_or_default(),
                name,
                "one of",
            );
        }
        self.step(|step| step.options.insert(name.into(), value));
        self
    }

    fn step<R>(self, change: impl FnOnce(&mut Step) -> R) -> R {
        change(&mut self.dag.plan.borrow_mut().steps[self.index])
    }
}

pub(crate) fn collect_strings(values: impl IntoIterator<Item = impl Into<String>>) -> Vec<String> {
    values.into_iter().map(Into::into).collect()
}

/// Converts a date or an RFC 3339 timestamp to Unix time, or to null if it is invalid.
///
/// A value without an offset becomes `{"local": seconds}`. The coordinator interprets it in the Dag's time zone.
pub(crate) fn parse_timestamp(text: &str) -> Json {
    let parse = |suffix: &str| {
        time::parse(&format!("{text}{suffix}"))
            .map(|(seconds, nanos)| json!(seconds as f64 + f64::from(nanos) / 1e9))
    };
    let local = parse("T00:00:00Z").or(parse("Z")).map(|seconds| json!({"local": seconds}));
    parse("").or(local).unwrap_or_default()
}

/// Converts a value to Airflow's Dag serialization format, in which every map is tagged with its type.
fn encode_dag_value(value: &Json) -> Json {
    match value {
        Json::Array(items) => items.iter().map(encode_dag_value).collect(),
        Json::Object(entries) => {
            let inner: Map<_, _> =
                entries.iter().map(|(key, value)| (key.clone(), encode_dag_value(value))).collect();
            json!({"__type": "dict", "__var": inner})
        }
        other => other.clone(),
    }
}

impl Schedule {
    fn timetable(&self, timezone: &str) -> Json {
        match self {
            Schedule::Never => fragments::null_timetable(),
            Schedule::Cron(preset) if preset == "@once" => fragments::once_timetable(),
            Schedule::Cron(preset) if preset == "@continuous" => fragments::continuous_timetable(),
            Schedule::Cron(expression) => fragments::cron_timetable(expression, timezone),
            Schedule::Every(pause) => fragments::delta_timetable(pause.as_secs_f64()),
            Schedule::Assets(names) => {
                fragments::asset_timetable(names.iter().map(fragments::asset_condition).collect::<Vec<_>>())
            }
        }
    }
}

impl Plan {
    /// Reports dependency cycles and conflicts between task and group IDs.
    fn check(&mut self) {
        for step in self.steps.iter().filter(|step| self.groups.contains(&step.id)) {
            self.problems
                .push(format!("{}: a task and a task group have the same ID {}", self.location, step.id));
        }
        let mut blocked: BTreeSet<usize> = (0..self.steps.len()).collect();
        while let Some(&ready) =
            blocked.iter().find(|index| self.steps[**index].upstream.is_disjoint(&blocked))
        {
            blocked.remove(&ready);
        }
        if !blocked.is_empty() {
            let ids: Vec<_> = blocked.iter().map(|index| self.steps[*index].id.as_str()).collect();
            self.problems.push(format!(
                "{}: a dependency cycle blocks these tasks: {}",
                self.location,
                ids.join(", ")
            ));
        }
    }
}

impl Tasks {
    /// Adds a Dag and its tasks.
    pub fn dag(mut self, dag: Dag) -> Tasks {
        let mut plan = dag.plan.into_inner();
        plan.check();
        if self.dags.iter().any(|other| other.id == dag.id) {
            plan.problems.push(format!("{}: duplicate Dag ID {}", plan.location, dag.id));
        }
        let mut definition =
            Definition { id: dag.id, problems: std::mem::take(&mut plan.problems), ..Definition::default() };
        definition.serialized = serialize_dag(&definition.id, &plan);
        for (index, step) in plan.steps.iter().enumerate() {
            let downstream = plan.steps.iter().filter(|other| other.upstream.contains(&index));
            let outlet = |asset: &Json| asset["__var"]["name"].as_str().unwrap_or_default().to_owned();
            let task = TaskDefinition {
                downstream: downstream.map(|other| other.id.clone()).collect(),
                expanded: step.expanded.clone(),
                outlets: step.outlets.iter().map(outlet).collect(),
                is_teardown: step.options.contains_key("is_teardown"),
            };
            definition.steps.insert(step.id.clone(), task);
        }
        for step in plan.steps {
            self.tasks.insert((definition.id.clone(), step.id), step.task);
        }
        definition.params = plan.params.into_iter().map(|(name, default, _)| (name, default)).collect();
        self.dags.push(Arc::new(definition));
        self
    }
}

fn serialize_dag(id: &str, plan: &Plan) -> Json {
    let timezone = plan.timezone.as_deref().unwrap_or("UTC");
    let mut dag = plan.options.clone();
    dag.insert("dag_id".into(), id.into());
    dag.insert("timezone".into(), timezone.into());
    dag.insert("timetable".into(), plan.schedule.timetable(timezone));
    dag.insert("params".into(), plan.params.iter().map(serialize_param).collect());
    dag.insert("tasks".into(), (0..plan.steps.len()).map(|index| serialize_task(plan, index)).collect());
    dag.insert("task_group".into(), serialize_group(plan, ""));
    dag.insert("edge_info".into(), json!({}));
    dag.insert("dag_dependencies".into(), serialize_dependencies(id, plan));
    let mut local_dates = Vec::new();
    for (name, value) in &mut dag {
        if let Some(seconds) = value.get("local") {
            *value = seconds.clone();
            local_dates.push(name.clone());
        }
    }
    json!({
        "data": {"__version": 3, "dag": dag},
        "location": plan.location, "approvals": plan.approvals, "local_dates": local_dates,
    })
}

fn serialize_param((name, default, schema): &(String, Json, Json)) -> Json {
    let (default, mut schema) = crate::form::describe_json_field(default, schema);
    // Airflow cannot load a param that has its description twice.
    let description = schema.as_object_mut().and_then(|fields| fields.remove("description"));
    json!([name, fragments::param(encode_dag_value(&default), description, encode_dag_value(&schema))])
}

fn serialize_task(plan: &Plan, index: usize) -> Json {
    let step = &plan.steps[index];
    let mut options = step.options.clone();
    for (name, assets) in [("inlets", &step.inlets), ("outlets", &step.outlets)] {
        if !assets.is_empty() {
            options.insert(name.into(), assets.clone().into());
        }
    }
    let downstream = plan.steps.iter().filter(|other| other.upstream.contains(&index)).map(|other| &other.id);
    let mut task = fragments::task(&step.id, "RustTask", downstream.collect::<BTreeSet<_>>());
    if step.approves {
        task["_handoff_approval"] = true.into(); // for the guards of Handoff's plugin
    }
    if !step.bindings.is_empty() {
        task["_arg_bindings"] = step.bindings.clone().into();
    }
    let fields = task.as_object_mut().expect("a serialized task is an object");
    if options.get("wait_for_downstream") == Some(&Json::Bool(true)) {
        options.insert("depends_on_past".into(), true.into()); // as in BaseOperator
    }
    if step.expanded.is_empty() {
        fields.extend(options);
    } else {
        let items = |(name, source): &(String, Source)| {
            let items = match source {
                Source::Literal(items) => encode_dag_value(items),
                Source::Task(id) => fragments::xcom_reference(id),
            };
            (name.clone(), items)
        };
        let lists =
            json!({"__type": "dict", "__var": step.expanded.iter().map(items).collect::<Map<_, _>>()});
        let mapped =
            fragments::mapped_task(lists, options.into_iter().map(to_partial_kwarg).collect::<Map<_, _>>());
        fields.extend(mapped.as_object().cloned().unwrap_or_default());
    }
    json!({"__type": "operator", "__var": task})
}

/// Converts an option for `partial_kwargs`, which uses the names and types of the operator's arguments.
fn to_partial_kwarg((name, value): (String, Json)) -> (String, Json) {
    match name.as_str() {
        "execution_timeout" | "retry_delay" | "max_retry_delay" => {
            (name, json!({"__type": "timedelta", "__var": value}))
        }
        _ => (name.trim_start_matches('_').to_owned(), value),
    }
}

fn serialize_group(plan: &Plan, id: &str) -> Json {
    let is_child = |other: &str| find_parent_group(plan, other) == id;
    let tasks = plan.steps.iter().filter(|step| is_child(&step.id));
    let mut children: Map<_, _> = tasks.map(|step| (step.id.clone(), json!(["operator", step.id]))).collect();
    for other in plan.groups.iter().filter(|other| is_child(other)) {
        children.insert(other.clone(), json!(["taskgroup", serialize_group(plan, other)]));
    }
    // Airflow adds the prefix again.
    let name = id.strip_prefix(&format!("{}.", find_parent_group(plan, id))).unwrap_or(id);
    fragments::task_group(Some(name).filter(|id| !id.is_empty()), children)
}

/// Returns the innermost group that contains a task or group, or "" for the root.
fn find_parent_group<'a>(plan: &Plan, id: &'a str) -> &'a str {
    id.rmatch_indices('.')
        .map(|(index, _)| &id[..index])
        .find(|prefix| plan.groups.contains(*prefix))
        .unwrap_or("")
}

/// Returns the edges of Airflow's asset graph.
fn serialize_dependencies(id: &str, plan: &Plan) -> Json {
    let edge = |source: &str, target: &str, name: &str| {
        fragments::dependency(source, target, name, format!(r#"{{"name": {0}, "uri": {0}}}"#, json!(name)))
    };
    let read = match &plan.schedule {
        Schedule::Assets(names) => names.iter().map(|name| edge("asset", id, name)).collect(),
        _ => Vec::new(),
    };
    let written = plan.steps.iter().flat_map(|step| &step.outlets);
    let written =
        written.filter_map(|asset| asset["__var"]["name"].as_str()).map(|name| edge(id, "asset", name));
    read.into_iter().chain(written).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_approval_is_marked_for_the_guards() {
        let dag = Dag::new("payment");
        let approve = dag.approval("approve", |_| Ok(Question::new("Pay?")));
        dag.task("pay", |_: &Context| Ok(())).after(approve);
        let marks = [0, 1].map(|index| {
            serialize_task(&dag.plan.borrow(), index).to_string().contains("\"_handoff_approval\":true")
        });
        assert_eq!(marks, [true, false]);
    }

    #[test]
    fn definition_errors_include_their_line() {
        let nothing = |_: &Context| Ok(());
        let (one, other) = (Dag::new("one").schedule("@dayly"), Dag::new("other"));
        one.group("near").task("a b", nothing).trigger_rule("all_succes");
        let unknown = other.task("far", nothing);
        one.task("near", nothing).arg("rows", unknown);
        one.task("near", nothing).expand("row", 5);
        let first = one.task("first", nothing).after(unknown);
        first.after(one.task("second", nothing).after(first));
        let message = Tasks::new().dag(one).dags[0].problems.join("\n");
        let mistakes = [
            "rows belongs to another Dag",
            "duplicate task ID near",
            "row: expected a list",
            "far belongs to another Dag",
            "invalid ID \"near.a b\"",
            "trigger_rule \"all_succes\"",
            "schedule \"@dayly\"",
            "a task and a task group have the same ID near",
            "a dependency cycle blocks these tasks: first, second",
        ];
        for mistake in mistakes {
            assert!(message.contains(mistake), "{message}");
        }
        assert!(message.starts_with(file!()), "{message}");
    }
}
