//! The target program for the conformance test suite. `handoff conformance tasks` describes each task.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use airflow_handoff_sdk::{
    AssetRef, Context, Dag, Decision, Defer, Question, TaskError, TaskResult, Tasks, Value, python,
};
use serde::{Deserialize, Serialize};

mod probe;

const DAG: &str = "conformance";

fn succeed(_: &Context) -> TaskResult<()> {
    Ok(())
}

fn fail(_: &Context) -> TaskResult<()> {
    panic!("broken on purpose");
}

fn fail_for_good(_: &Context) -> TaskResult<()> {
    Err(TaskError::fail_without_retry("never again"))
}

fn skip(_: &Context) -> TaskResult<()> {
    Err(TaskError::skip("nothing to do"))
}

fn retry_later(_: &Context) -> TaskResult<()> {
    Err(TaskError::retry_after(Duration::from_secs(90), "busy"))
}

fn retry_policy(ctx: &Context) -> TaskResult<()> {
    Err(TaskError::message(ctx.variable("error")?))
}

fn policy(error: &TaskError, _: &Context) -> Decision {
    match error.to_string().as_str() {
        "later" => Decision::Retry { after: Some(Duration::from_secs(5)), reason: "later".into() },
        "never" => Decision::Fail("never".into()),
        _ => Decision::Default,
    }
}

#[derive(Serialize)]
struct Moment {
    moment: i64,
}

#[derive(Serialize)]
struct Keep {
    kept: Vec<i64>,
}

fn defer(ctx: &Context) -> TaskResult<()> {
    let wait = Defer::new("example.Trigger", "woken").trigger_kwargs(&Moment { moment: 1 });
    ctx.defer(wait.kwargs(&Keep { kept: vec![1, 2] }).timeout(Duration::from_secs(5)))
}

#[derive(Deserialize)]
struct Woken {
    kept: Vec<i64>,
    event: Value,
}

fn woken(_: &Context, woken: Woken) -> TaskResult<(Vec<i64>, Value)> {
    Ok((woken.kept, woken.event))
}

fn reschedule(ctx: &Context) -> TaskResult<(i64, i64)> {
    if ctx.reschedule_count() == 0 {
        return ctx.reschedule(Duration::from_secs(60));
    }
    Ok((ctx.try_number(), ctx.reschedule_count()))
}

fn ask(ctx: &Context) -> TaskResult<String> {
    let question = Question::new("Publish?").options(["yes", "no"]).body("The report is ready.");
    Ok(ctx.ask_human(question.field("reason", &"none"))?.choice().to_owned())
}

fn ask_typed(ctx: &Context) -> TaskResult<serde_json::Value> {
    let question = Question::new("Pay?")
        .field("decimal", &python::Decimal("1.50".into()))
        .field("date", &python::Date("2027-01-15".parse()?))
        .field("timedelta", &Duration::from_secs(90));
    let answer = ctx.ask_human(question)?;
    Ok(serde_json::json!({
        "decimal": answer.field::<python::Decimal>("decimal")?,
        "date": answer.field::<python::Date>("date")?,
        "timedelta": answer.field::<python::TimeDelta>("timedelta")?,
    }))
}

fn identity(ctx: &Context) -> TaskResult<(String, String, String, i64, i64)> {
    let (dag, task, run) = (ctx.dag_id().into(), ctx.task_id().into(), ctx.run_id().into());
    Ok((dag, task, run, ctx.try_number(), ctx.map_index()))
}

fn xcom_roundtrip(ctx: &Context) -> TaskResult<Option<Value>> {
    let value: Option<Value> = ctx.xcom("upstream").get()?;
    if let Some(value) = &value {
        ctx.push("copy", value)?;
    }
    Ok(value)
}

fn xcom_key(ctx: &Context) -> TaskResult<Option<Value>> {
    Ok(ctx.xcom("upstream").key("part").get()?)
}

fn xcom_instance(ctx: &Context) -> TaskResult<Option<Value>> {
    Ok(ctx.xcom("mapped").map_index(2).get()?)
}

fn return_list(_: &Context) -> TaskResult<Vec<i64>> {
    Ok(vec![1, 2, 3])
}

fn return_number(_: &Context) -> TaskResult<i64> {
    Ok(5)
}

fn variable_roundtrip(ctx: &Context) -> TaskResult<String> {
    ctx.set_variable("target", &ctx.variable("source")?, None)?;
    let value = ctx.variable("target")?;
    ctx.delete_variable("source")?;
    Ok(value)
}

fn variable_default(ctx: &Context) -> TaskResult<String> {
    Ok(ctx.variable_if_set("missing")?.unwrap_or_else(|| "none".into()))
}

fn variable_get(ctx: &Context) -> TaskResult<String> {
    Ok(ctx.variable("source")?)
}

fn variable_two(ctx: &Context) -> TaskResult<(String, String)> {
    Ok((ctx.variable("first")?, ctx.variable("second")?))
}

fn parallel(ctx: &Context) -> TaskResult<Vec<String>> {
    std::thread::scope(|scope| {
        let read = |n: usize| move || ctx.variable(&format!("v{n}"));
        let threads: Vec<_> = (0..4).map(|n| scope.spawn(read(n))).collect();
        let joined = threads.into_iter().map(|thread| thread.join().expect("a reader panicked"));
        Ok(joined.collect::<Result<_, _>>()?)
    })
}

type Database = (String, Option<String>, Option<String>, Option<String>, Option<i64>, Option<String>);

fn connection(ctx: &Context) -> TaskResult<Database> {
    let db = ctx.connection("db")?;
    Ok((db.conn_type, db.host, db.login, db.password, db.port, db.schema))
}

fn connection_missing(ctx: &Context) -> TaskResult<String> {
    match ctx.connection("missing") {
        Ok(connection) => Ok(connection.conn_type),
        Err(error) if error.is_not_found() => Ok("none".into()),
        Err(error) => Err(error.into()),
    }
}

fn task_store(ctx: &Context) -> TaskResult<Option<i64>> {
    let store = ctx.state();
    store.set("cursor", &(store.get::<i64>("cursor")?.unwrap_or(0) + 1), None)?;
    store.set("gone", &true, None)?;
    store.delete("gone")?;
    Ok(store.get("cursor")?)
}

fn task_store_get(ctx: &Context) -> TaskResult<Value> {
    Ok(ctx.state().get("cursor")?.unwrap_or_else(|| "none".into()))
}

fn task_store_clear(ctx: &Context) -> TaskResult<()> {
    Ok(ctx.state().clear()?)
}

const REPORT: AssetRef = AssetRef::Name("report");

fn asset_store(ctx: &Context) -> TaskResult<Option<i64>> {
    let store = ctx.asset_state(REPORT);
    store.set("mark", &(store.get::<i64>("mark")?.unwrap_or(0) + 1))?;
    store.set("gone", &true)?;
    store.delete("gone")?;
    Ok(store.get("mark")?)
}

fn asset_store_get(ctx: &Context) -> TaskResult<Value> {
    Ok(ctx.asset_state(REPORT).get("mark")?.unwrap_or_else(|| "none".into()))
}

fn asset_store_clear(ctx: &Context) -> TaskResult<()> {
    Ok(ctx.asset_state(REPORT).clear()?)
}

fn asset_emit(ctx: &Context) -> TaskResult<()> {
    Ok(ctx.emit(REPORT, &BTreeMap::from([("rows", 3)]))?)
}

fn asset_read(ctx: &Context) -> TaskResult<Vec<Value>> {
    let events = ctx.asset_events(REPORT).get()?;
    let rows = |event: airflow_handoff_sdk::messages::AssetEventResponse| {
        event.extra.as_ref().and_then(|extra| extra.get("rows")).cloned().unwrap_or_default()
    };
    Ok(events.into_iter().map(rows).collect())
}

fn log_levels(_: &Context) -> TaskResult<()> {
    tracing::debug!(target: "conformance.levels", "debug");
    tracing::info!(target: "conformance.levels", "info");
    tracing::warn!(target: "conformance.levels", "warning");
    tracing::error!(target: "conformance.levels", "error");
    Ok(())
}

fn log_fields(_: &Context) -> TaskResult<()> {
    tracing::info!(target: "conformance.fields", rows = 3, who = "Grüße", "fields");
    Ok(())
}

fn log_text(_: &Context) -> TaskResult<()> {
    tracing::info!(target: "conformance.text", "Grüße, 世界 🚀");
    tracing::info!(target: "conformance.text", "two\nlines");
    Ok(())
}

fn log_order(_: &Context) -> TaskResult<()> {
    for number in 0..500 {
        tracing::info!(target: "conformance.order", "record {number}");
    }
    Ok(())
}

fn log_long(_: &Context) -> TaskResult<()> {
    tracing::info!(target: "conformance.long", "{}", "x".repeat(200_000));
    Ok(())
}

fn log_output(_: &Context) -> TaskResult<()> {
    println!("to stdout");
    eprintln!("to stderr");
    Ok(())
}

fn sleep(ctx: &Context) -> TaskResult<()> {
    ctx.variable("ready")?;
    std::thread::sleep(Duration::from_secs(60));
    Ok(())
}

struct Cleanup;

impl Drop for Cleanup {
    fn drop(&mut self) {
        tracing::info!(target: "conformance.cleanup", "cleaned up");
    }
}

fn clean_up(ctx: &Context) -> TaskResult<&'static str> {
    let _guard = Cleanup;
    ctx.variable("ready")?;
    let _ = ctx.cancellation().sleep(Duration::from_secs(60));
    Ok("partial")
}

#[derive(Serialize, Deserialize)]
struct Order {
    amount: i64,
    price: python::Decimal,
    due: python::Date,
}

#[derive(Serialize, Deserialize)]
struct TypedValues {
    datetime: Option<python::DateTime>,
    date: Option<python::Date>,
    timedelta: Option<python::TimeDelta>,
    decimal: Option<python::Decimal>,
    uuid: Option<python::Uuid>,
    integers: Option<Vec<i64>>,
    unsigned: Option<u64>,
    string: Option<String>,
    order: Option<Order>,
}

fn typed_values(ctx: &Context) -> TaskResult<Option<TypedValues>> {
    Ok(ctx.xcom("upstream").get()?)
}

#[derive(Deserialize)]
struct Arguments {
    name: String,
    count: i64,
    #[serde(default = "half")]
    ratio: f64,
}

fn half() -> f64 {
    0.5
}

fn arguments(_: &Context, arguments: Arguments) -> TaskResult<(String, i64, f64)> {
    Ok((arguments.name, arguments.count, arguments.ratio))
}

#[derive(Deserialize)]
struct Row {
    row: i64,
    factor: i64,
}

#[derive(Deserialize)]
struct Rows {
    rows: Vec<i64>,
}

#[derive(Deserialize)]
struct Pair {
    letter: String,
    number: i64,
}

/// Returns a native Dag, and a second one that is scheduled on its asset.
fn dags() -> [Dag; 2] {
    let dag = Dag::new("conformance_dag")
        .schedule("@daily")
        .start_date("2026-01-01")
        .tags(["kit"])
        .param("limit", 3);
    let nothing = |_: &Context| Ok(());
    let numbers = dag
        .task("extract", |ctx: &Context| Ok((1..=ctx.param::<i64>("limit")?).collect::<Vec<_>>()))
        .retries(2)
        .pool("kit");
    let scale = |_: &Context, arguments: Row| Ok(arguments.row * arguments.factor);
    let scaled = dag.task("scale", scale).expand("row", numbers).arg("factor", 2);
    let sum = dag
        .task("total", |_: &Context, arguments: Rows| Ok(arguments.rows.iter().sum::<i64>()))
        .arg("rows", scaled);
    let choose =
        |ctx: &Context| Ok(if ctx.xcom("total").get::<i64>()?.unwrap_or(0) > 5 { "large" } else { "small" });
    let choice = dag.branch("choose", choose).after(sum);
    let large = dag.task("large", nothing).after(choice);
    dag.task("small", nothing).after(choice);
    dag.group("end").task("close", nothing).after(large).outlet(AssetRef::Name("report"));
    let waiting = Dag::new("conformance_assets").schedule(AssetRef::Name("report"));
    let numbers = waiting.task("read", |_: &Context| Ok([5, 6, 7]));
    let pair = |ctx: &Context, arguments: Pair| {
        ctx.set_map_index_label(&format!("{}{}", arguments.letter, arguments.number))?;
        Ok((arguments.letter, arguments.number))
    };
    waiting.task("pair", pair).expand("letter", ["a", "b"]).expand("number", numbers);
    [dag, waiting]
}

fn generated(id: String) -> Dag {
    let dag = Dag::new(id);
    let approve = dag.approval("approve", |_| Ok(Question::new("Route?")));
    let route = dag.branch("route", |_: &Context| Ok("b")).after(approve);
    for id in ["a", "b", "c"] {
        dag.task(id, succeed).after(route);
    }
    dag
}

fn main() -> ExitCode {
    let [dag, waiting] = dags();
    let tasks = Tasks::new().dag(dag).dag(waiting);
    let tasks = std::env::var("CONFORMANCE_DAG").into_iter().map(generated).fold(tasks, Tasks::dag);
    tracing::info!(target: "conformance.load", "loading");
    tasks
        .task(DAG, "succeed", succeed)
        .task(DAG, "fail", fail)
        .task(DAG, "fail_for_good", fail_for_good)
        .task(DAG, "skip", skip)
        .task(DAG, "retry_later", retry_later)
        .task(DAG, "retry_policy", retry_policy)
        .retry_policy(DAG, "retry_policy", policy)
        .task(DAG, "defer", defer)
        .resume(DAG, "defer", "woken", woken)
        .task(DAG, "reschedule", reschedule)
        .task(DAG, "ask", ask)
        .task(DAG, "ask_typed", ask_typed)
        .task(DAG, "identity", identity)
        .task(DAG, "xcom_roundtrip", xcom_roundtrip)
        .task(DAG, "xcom_key", xcom_key)
        .task(DAG, "xcom_instance", xcom_instance)
        .task(DAG, "return_list", return_list)
        .task(DAG, "return_number", return_number)
        .task(DAG, "variable_roundtrip", variable_roundtrip)
        .task(DAG, "variable_default", variable_default)
        .task(DAG, "variable_get", variable_get)
        .task(DAG, "variable_two", variable_two)
        .task(DAG, "parallel", parallel)
        .task(DAG, "connection", connection)
        .task(DAG, "connection_missing", connection_missing)
        .task(DAG, "task_store", task_store)
        .task(DAG, "task_store_get", task_store_get)
        .task(DAG, "task_store_clear", task_store_clear)
        .task(DAG, "asset_store", asset_store)
        .task(DAG, "asset_store_get", asset_store_get)
        .task(DAG, "asset_store_clear", asset_store_clear)
        .task(DAG, "asset_emit", asset_emit)
        .task(DAG, "asset_read", asset_read)
        .task(DAG, "log_levels", log_levels)
        .task(DAG, "log_fields", log_fields)
        .task(DAG, "log_text", log_text)
        .task(DAG, "log_order", log_order)
        .task(DAG, "log_long", log_long)
        .task(DAG, "log_output", log_output)
        .task(DAG, "sleep", sleep)
        .task(DAG, "arguments", arguments)
        .task(DAG, "clean_up", clean_up)
        .task(DAG, "typed_values", typed_values)
        .task(DAG, "probe", probe::probe)
        .run()
}
