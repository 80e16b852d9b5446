//! The task `probe`, which calls the part of the SDK that its instruction names.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use airflow_handoff_sdk::python::chrono::DateTime;
use airflow_handoff_sdk::{AssetRef, Context, Question, TaskResult, Value};
use serde::Deserialize;

/// The keys of every instruction.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Instruction {
    r#do: String,
    task_id: String,
    conn_id: String,
    name: String,
    key: String,
    map_index: i64,
    value: Value,
    extra: Value,
    message: String,
    who: String,
    rows: i64,
    expires_at: u64,
    after: u64,
    before: u64,
    limit: i64,
    ascending: bool,
    subject: String,
    body: String,
    options: Vec<String>,
    defaults: Vec<String>,
    assigned_users: Vec<User>,
    params: BTreeMap<String, Value>,
    timeout: u64,
}

#[derive(Deserialize)]
struct User {
    id: String,
    name: String,
}

pub fn probe(ctx: &Context) -> TaskResult<Value> {
    let input: Instruction = ctx.xcom("instruction").get()?.unwrap_or_default();
    let asset = AssetRef::Name(&input.name);
    let xcom = ctx.xcom(&input.task_id).key(&input.key);
    let mut result = Value::Nil;
    match input.r#do.as_str() {
        "run_dates" => result = read_run_dates(ctx)?,
        "conf" => result = ctx.conf()?,
        "pull" => result = xcom.map_index(input.map_index).get()?.unwrap_or_default(),
        "pull_all" => result = Value::Array(xcom.all()?),
        "connection_extra" => result = ctx.connection(&input.conn_id)?.extra_json()?,
        "log" => {
            tracing::info!(target: "conformance.probe", who = input.who, rows = input.rows, "{}", input.message)
        }
        "task_store_set" => {
            ctx.state().set(&input.key, &input.value, Some(to_time(input.expires_at).into()))?
        }
        "task_store_get" => result = ctx.state().get(&input.key)?.unwrap_or_default(),
        "asset_store_set" => ctx.asset_state(asset).set(&input.key, &input.value)?,
        "asset_store_get" => result = ctx.asset_state(asset).get(&input.key)?.unwrap_or_default(),
        "emit" => ctx.emit(asset, &input.extra)?,
        "events" => result = read_events(ctx, &input)?,
        "ask" => result = ask_question(ctx, build_question(&input))?,
        "ask_multiple" => result = ask_question(ctx, build_question(&input).multiple())?,
        _ => return Ok("unknown".into()),
    }
    Ok([("result", result)].into())
}

fn to_time(milliseconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(milliseconds)
}

fn to_milliseconds(timestamp: Option<&str>) -> TaskResult<Value> {
    let Some(timestamp) = timestamp else { return Ok(Value::Nil) };
    Ok(DateTime::parse_from_rfc3339(timestamp)?.timestamp_millis().into())
}

fn read_run_dates(ctx: &Context) -> TaskResult<Value> {
    let run = ctx.dag_run();
    let dates = [
        run.logical_date.as_deref(),
        run.data_interval_start.as_deref(),
        run.data_interval_end.as_deref(),
        Some(&run.run_after),
    ];
    Ok(Value::Array(dates.into_iter().map(to_milliseconds).collect::<TaskResult<_>>()?))
}

fn read_events(ctx: &Context, input: &Instruction) -> TaskResult<Value> {
    let mut query = ctx.asset_events(AssetRef::Name(&input.name)).limit(input.limit);
    query = query.after(to_time(input.after)).before(to_time(input.before));
    if !input.ascending {
        query = query.newest_first();
    }
    let mut rows = Vec::new();
    for event in query.get()? {
        rows.push(Value::Array(vec![
            to_milliseconds(Some(&event.timestamp))?,
            Value::from_json(&event.extra)?,
        ]));
    }
    Ok(Value::Array(rows))
}

fn build_question(input: &Instruction) -> Question {
    let mut question = Question::new(&input.subject)
        .body(&input.body)
        .options(&input.options)
        .defaults(&input.defaults)
        .timeout(Duration::from_secs(input.timeout));
    for user in &input.assigned_users {
        question = question.assigned_to(&user.id, &user.name);
    }
    for (name, value) in &input.params {
        question = question.field(name, value);
    }
    question
}

fn ask_question(ctx: &Context, question: Question) -> TaskResult<Value> {
    let answer = ctx.ask_human(question)?;
    Ok(Value::Array(vec![Value::from_json(&answer.chosen_options)?, answer.params_input]))
}
