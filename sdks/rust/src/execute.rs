use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::Duration;

use serde::Serialize;

use crate::args::Arguments;
use crate::client::Client;
use crate::context::Context;
use crate::de::{Mode, from_bytes};
use crate::error::Error;
use crate::frame::Frame;
use crate::interop::chain;
use crate::logs;
use crate::messages::StartupDetails;
use crate::messages::{AssetProfile, Request, RetryTask, SucceedTask, TaskState};
use crate::outcome::{Decision, HumanTimeout, Park, TaskError, TaskResult, TriggerFailed};
use crate::plan::Source;
use crate::replay::ASK_METHOD;
use crate::tasks::{Task, Tasks};
use crate::time::now;
use crate::value::Value;

const USAGE: &str = "usage: PROGRAM --comm=HOST:PORT --logs=HOST:PORT, or PROGRAM --airflow-metadata, or PROGRAM --airflow-dags";
const FAILED: &str = "__fail__";

/// The most recent panic message, which becomes the task's failure reason.
static PANIC: Mutex<Option<String>> = Mutex::new(None);

impl Tasks {
    /// Runs the task that Airflow requests.
    ///
    /// With `--airflow-metadata` it prints the bundle manifest instead, and with `--airflow-dags` the
    /// serialized Dags.
    pub fn run(self) -> ExitCode {
        run_program(&self)
    }
}

fn run_program(tasks: &Tasks) -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let option = |name: &str| arguments.iter().find_map(|argument| argument.strip_prefix(name));
    if arguments.iter().any(|argument| argument == "--airflow-metadata") {
        if let Some(problems) = tasks.describe_problems() {
            eprintln!("{problems}");
            return ExitCode::FAILURE;
        }
        let source = std::env::args().next().unwrap_or_default();
        let name = source.rsplit('/').next().unwrap_or_default();
        // A closed pipe is not an error.
        let _ = std::io::stdout().write_all(tasks.manifest(name).as_bytes());
        return ExitCode::SUCCESS;
    }
    if arguments.iter().any(|argument| argument == "--airflow-dags") {
        let result = build_parse_result(tasks, "", "");
        let _ = writeln!(std::io::stdout(), "{}", serde_json::json!(result));
        return ExitCode::from(u8::from(result.import_errors.is_some()));
    }
    let (Some(comm), Some(log)) = (option("--comm="), option("--logs=")) else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    let client = match connect(comm, log) {
        Ok(client) => client,
        Err(error) => {
            logs::fall_back_to_stderr();
            eprintln!("cannot connect to the supervisor at {comm} and {log}: {error}");
            return ExitCode::FAILURE;
        }
    };
    catch_panics();
    match handle_startup(tasks, client) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("Cannot report the task's state: {error}");
            ExitCode::FAILURE
        }
    }
}

fn connect(comm: &str, log: &str) -> std::io::Result<Client> {
    let client = Client::new(TcpStream::connect(comm)?)?;
    logs::connect(TcpStream::connect(log)?);
    Ok(client)
}

/// Logs panics from all threads with their location.
fn catch_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let payload = panic.payload();
        let text = payload.downcast_ref::<&str>().copied().map(str::to_owned);
        let text = text.or_else(|| payload.downcast_ref::<String>().cloned()).unwrap_or_default();
        let location =
            panic.location().map_or_else(String::new, |at| format!(" at {}:{}", at.file(), at.line()));
        let thread = std::thread::current().name().unwrap_or("unnamed").to_owned();
        let report = format!("panicked{location}: {text}");
        let trace = std::backtrace::Backtrace::capture();
        if trace.status() == std::backtrace::BacktraceStatus::Captured {
            tracing::error!(thread, stack = %trace, "{report}");
        } else {
            tracing::error!(thread, "{report}");
        }
        *PANIC.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = Some(report);
    }));
}

/// The reply to the Dag processor.
#[derive(Serialize)]
#[serde(tag = "type")]
struct DagFileParsingResult {
    fileloc: String,
    serialized_dags: Vec<serde_json::Value>,
    import_errors: Option<BTreeMap<String, String>>,
}

impl Request for DagFileParsingResult {
    const TYPE: &'static str = "DagFileParsingResult";
}

impl DagFileParsingResult {
    fn failed(file: &str, relative: &str, problem: String) -> Self {
        let import_errors = Some(BTreeMap::from([(relative.to_owned(), problem)]));
        DagFileParsingResult { fileloc: file.into(), serialized_dags: Vec::new(), import_errors }
    }
}

fn build_parse_result(tasks: &Tasks, file: &str, relative: &str) -> DagFileParsingResult {
    // The coordinator passes the queue that is routed to it.
    let queue = std::env::var("AIRFLOW_HANDOFF_QUEUE").unwrap_or_else(|_| "rust".into());
    let invalid: Vec<_> =
        tasks.dags.iter().filter(|dag| !dag.problems.is_empty()).map(|dag| &dag.id).collect();
    let valid = tasks.dags.iter().filter(|dag| !invalid.contains(&&dag.id));
    DagFileParsingResult {
        fileloc: file.into(),
        serialized_dags: valid.map(|dag| dag.serialize_for_file(file, relative, &queue)).collect(),
        import_errors: tasks.describe_problems().map(|problems| [(relative.to_owned(), problems)].into()),
    }
}

/// Returns the absolute and the bundle-relative path of the file, if the frame is a parse request.
fn read_parse_request(first: &Frame) -> Option<(String, String)> {
    #[derive(serde::Deserialize)]
    struct Paths {
        r#type: String,
        file: String,
        bundle_path: String,
    }
    let Paths { r#type, file, bundle_path } = from_bytes(first.body(), Mode::Typed).ok()?;
    let relative = file.strip_prefix(&bundle_path).unwrap_or(&file).trim_start_matches('/').to_owned();
    (r#type == "DagFileParseRequest").then_some((file, relative))
}

/// Reports a panic before [`Tasks::run`] as an import error.
pub(crate) fn report_early_panics() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            previous_hook(panic);
            let option = |name: &str| {
                std::env::args().find_map(|argument| argument.strip_prefix(name).map(str::to_owned))
            };
            let (Some(comm), Some(log)) = (option("--comm="), option("--logs=")) else { return };
            let Ok(client) = connect(&comm, &log) else { return };
            if let Some((file, relative)) = &client.read_first().ok().as_ref().and_then(read_parse_request) {
                let _ = client.request(&DagFileParsingResult::failed(file, relative, panic.to_string()));
            }
        }));
    });
}

fn handle_startup(tasks: &Tasks, client: Client) -> Result<(), Error> {
    let first_frame = client.read_first()?;
    if let Some((file, relative)) = &read_parse_request(&first_frame) {
        return client.request(&build_parse_result(tasks, file, relative)).map(drop);
    }
    let startup: StartupDetails = from_bytes(first_frame.body(), Mode::Typed)?;
    let dag = tasks.dags.iter().find(|dag| dag.id == startup.ti.dag_id).cloned();
    let context = Context::new(client, startup, dag);
    context.cancellation().cancel_on_sigterm(tasks.grace);
    let key = (context.dag_id().to_owned(), context.task_id().to_owned());
    let registered_task = tasks.tasks.get(&key).filter(|task| task.body.is_some());
    let Some(task) = registered_task else {
        let registered_names: Vec<String> =
            tasks.tasks.keys().map(|(dag, task)| format!("{dag}.{task}")).collect();
        tracing::error!(
            "No function is registered for {}.{}. Registered tasks: {}.",
            key.0,
            key.1,
            registered_names.join(", ")
        );
        return report_state(&context, "removed");
    };
    let result = catch_unwind(AssertUnwindSafe(|| call_task(&context, task))).unwrap_or_else(|_| {
        let report = PANIC.lock().unwrap_or_else(std::sync::PoisonError::into_inner).take();
        Err(TaskError::message(report.unwrap_or_else(|| "panicked".into())))
    });
    if context.cancellation().is_cancelled() {
        // The supervisor decides the state, and a partial result must not be stored.
        tracing::warn!("The task was cancelled by SIGTERM.");
        if let Err(error) = &result {
            let messages = [vec![error.to_string()], list_causes(error)].concat();
            tracing::error!("The cancelled function returned an error: {}", messages.join(": "));
        }
        std::process::exit(crate::cancel::EXIT_TERMINATED);
    }
    let result = check_questions(&context, &result).and(result);
    match result.and_then(|value| Ok(context.push_result(&value)?)) {
        Ok(()) => report_success(&context),
        Err(error) => report_error(error, &context, task),
    }
}

/// Fails a function that has ignored the error of a question, or an answer.
fn check_questions(context: &Context, result: &TaskResult<Vec<u8>>) -> TaskResult<()> {
    match result {
        Ok(_) => context.replay().check_complete(),
        // A deferred or rescheduled task continues without its answers.
        Err(TaskError::Park(_)) => context.replay().check_unread_answers(true),
        Err(TaskError::Skip(_)) => context.replay().check_unread_answers(false),
        Err(_) => Ok(()),
    }
}

fn call_task(context: &Context, task: &Task) -> TaskResult<Vec<u8>> {
    for key in &context.startup().ti_context.xcom_keys_to_clear {
        context.delete_xcom(key)?;
    }
    let body = task.body.as_ref().expect("only tasks with a body are called");
    match context.resumed() {
        None | Some((ASK_METHOD, _)) => body(context, collect_arguments(context)?),
        Some((name, kwargs)) => {
            let encode_entry =
                |(key, value): &(Value, Value)| Some((key.as_str()?.to_owned(), value.to_bytes()));
            let entries = match kwargs {
                Value::Map(entries) => entries.iter().filter_map(encode_entry).collect(),
                _ => Vec::new(),
            };
            let Some(resume) = task.resumes.get(name) else {
                return Err(build_resume_error(name, kwargs, task));
            };
            resume(context, Arguments { entries, strict: false, literal: None })
        }
    }
}

fn build_resume_error(name: &str, kwargs: &Value, task: &Task) -> TaskError {
    if name == FAILED {
        let error = kwargs.get("error").and_then(Value::as_str);
        return TriggerFailed(error.unwrap_or("no reason given").to_owned()).into();
    }
    let registered_names: Vec<&String> = task.resumes.keys().collect();
    TaskError::message(format!("the task has no resume function {name:?}; registered: {registered_names:?}"))
}

/// Returns the task's arguments, and fetches those that are XComs.
///
/// Without a map index, as in `handoff run`, each mapped argument that is not given gets its first item.
fn collect_arguments(context: &Context) -> TaskResult<Arguments> {
    let mut arguments = Arguments { entries: Vec::new(), strict: true, literal: None };
    let expanded = context.definition().map_or(&[][..], |task| &task.expanded);
    for binding in context.startup().ti_context.arg_bindings.iter().flatten() {
        let read_string = |key: &str| binding.get(key).and_then(Value::as_str).unwrap_or_default();
        if context.map_index() >= 0 && expanded.iter().any(|(name, _)| name == read_string("name")) {
            continue; // `handoff test` also passes the mapped arguments
        }
        let value = if read_string("kind") == "xcom" {
            pull_result(context, read_string("task_id"))?
        } else {
            if binding.get("from_default") != Some(&Value::Bool(true)) {
                arguments.literal = Some(read_string("name").to_owned());
            }
            binding.get("value").unwrap_or(&Value::Nil).to_bytes()
        };
        arguments.entries.push((read_string("name").into(), value));
    }
    let mut index = usize::try_from(context.map_index()).unwrap_or_default();
    for (name, source) in expanded.iter().rev() {
        if arguments.entries.iter().any(|(given, _)| given == name) {
            continue;
        }
        // As in Airflow, the last list changes fastest.
        let items = list_mapped_items(context, source)?;
        let count = items.len().max(1);
        let item = items.into_iter().nth(index % count);
        let not_a_list = || TaskError::message(format!("{name}: expected a list to expand over"));
        arguments.entries.push((name.clone(), item.ok_or_else(not_a_list)?.to_bytes()));
        index /= count;
    }
    Ok(arguments)
}

/// Returns the items that a mapped task expands over.
fn list_mapped_items(context: &Context, source: &Source) -> TaskResult<Vec<Value>> {
    let items = match source {
        Source::Literal(items) => Value::from_json(items)?,
        Source::Task(id) => Value::decode(&pull_result(context, id)?)?.revived(),
    };
    Ok(match items {
        Value::Array(items) => items,
        Value::Map(entries) => {
            entries.into_iter().map(|(key, value)| Value::Array(vec![key, value])).collect()
        }
        _ => Vec::new(),
    })
}

/// Returns a task's encoded return value, or the list of all return values if it is mapped.
fn pull_result(context: &Context, task_id: &str) -> TaskResult<Vec<u8>> {
    let mapped = context
        .dag
        .as_ref()
        .and_then(|dag| dag.steps.get(task_id))
        .is_some_and(|task| !task.expanded.is_empty());
    let query = context.xcom(task_id);
    Ok(if mapped { query.fetch_all() } else { query.fetch() }?.payload().to_vec())
}

fn report_success(context: &Context) -> Result<(), Error> {
    let message = {
        let mut emitted = context.emitted();
        for name in context.definition().iter().flat_map(|task| &task.outlets) {
            if !emitted.outlets.iter().any(|outlet| outlet.name.as_ref() == Some(name)) {
                emitted.outlets.push(build_outlet(name));
            }
        }
        SucceedTask {
            end_date: now(),
            task_outlets: Some(std::mem::take(&mut emitted.outlets)),
            outlet_events: Some(std::mem::take(&mut emitted.events)),
            rendered_map_index: emitted.label.clone(),
            ..Default::default()
        }
    };
    context.client().request(&message).map(drop)
}

fn build_outlet(name: &str) -> AssetProfile {
    AssetProfile {
        name: Some(name.into()),
        uri: Some(name.into()),
        type_: "Asset".into(),
        ..Default::default()
    }
}

fn report_state(context: &Context, state: &str) -> Result<(), Error> {
    let label = context.emitted().label.clone();
    let message = TaskState {
        state: state.into(),
        end_date: Some(now()),
        rendered_map_index: label,
        ..Default::default()
    };
    context.client().request(&message).map(drop)
}

fn report_error(error: TaskError, context: &Context, task: &Task) -> Result<(), Error> {
    let decision = match &error {
        TaskError::Park(parked) => return suspend(&parked.0, context),
        TaskError::Skip(reason) => {
            tracing::info!("Skipped. {reason}");
            return report_state(context, "skipped");
        }
        TaskError::Fail(reason) => Decision::Fail(reason.clone()),
        TaskError::Retry { after, reason } => Decision::Retry { after: *after, reason: reason.clone() },
        TaskError::Error(_) => apply_policy(&error, context, task),
    };
    let (after, reason) = match decision {
        Decision::Fail(reason) => {
            tracing::error!("Failed without retries. {reason}");
            return report_state(context, "failed");
        }
        Decision::Retry { after, reason } if !reason.is_empty() => (after, reason),
        Decision::Retry { after, .. } => (after, error.to_string()),
        Decision::Default => (None, error.to_string()),
    };
    // Airflow 3.3 accepts a RetryTask with no retries left, and would retry forever.
    if !context.should_retry() {
        tracing::error!("Failed with no retries left. {reason}");
        return report_state(context, "failed");
    }
    tracing::warn!("Retrying. {reason}");
    let label = context.emitted().label.clone();
    let message = RetryTask {
        end_date: now(),
        retry_delay_seconds: after.map(|delay: Duration| delay.as_secs_f64()),
        // Send the whole reason, because the supervisor cannot mask a secret that was cut. PostgreSQL refuses NUL.
        retry_reason: Some(reason.replace('\0', "\u{FFFD}")),
        rendered_map_index: label,
        ..Default::default()
    };
    context.client().request(&message).map(drop)
}

fn list_causes(error: &TaskError) -> Vec<String> {
    match error {
        TaskError::Error(error) => chain(error).skip(1).map(ToString::to_string).collect(),
        _ => Vec::new(),
    }
}

fn apply_policy(error: &TaskError, context: &Context, task: &Task) -> Decision {
    let causes = list_causes(error);
    if causes.is_empty() {
        tracing::error!("The task function failed: {error}");
    } else {
        tracing::error!(causes = causes.join("; "), "The task function failed: {error}");
    }
    let decision = match &task.policy {
        Some(policy) => {
            catch_unwind(AssertUnwindSafe(|| policy(error, context))).unwrap_or(Decision::Default)
        }
        None => Decision::Default,
    };
    match (&decision, error) {
        // A timeout is final, because a retry would ask the question again.
        (Decision::Default, TaskError::Error(cause))
            if chain(cause).any(|cause| cause.is::<HumanTimeout>()) =>
        {
            Decision::Fail(error.to_string())
        }
        _ => decision,
    }
}

fn suspend(suspend: &Park, context: &Context) -> Result<(), Error> {
    let label = context.emitted().label.clone();
    let sent: std::result::Result<Value, Error> = match suspend.clone() {
        Park::Defer(mut message) => {
            message.rendered_map_index = label;
            context.client().request(&message)
        }
        Park::Await(mut message) => {
            message.rendered_map_index = label;
            context.client().request(&message)
        }
        Park::Reschedule(message) => context.client().request(&message),
    };
    sent?;
    // Exit now, so that the program's other threads cannot overlap with the process that resumes.
    let _ = std::io::stdout().flush();
    std::process::exit(0);
}
