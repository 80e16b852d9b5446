//! The scenarios of tests/system/dags/parity_scenarios.py in Rust.

use std::time::Duration;

use airflow_handoff_sdk::python::Decimal;
use airflow_handoff_sdk::{Context, TaskResult, Tasks};
use serde::Deserialize;
use serde_json::{json, Value};

#[derive(Deserialize)]
struct Row {
    amount: Decimal,
    due: String,
    note: Option<String>,
}

#[derive(Deserialize)]
struct Echo {
    value: Value,
}

fn secrets(ctx: &Context, name: &str) -> TaskResult<Value> {
    let connection = match ctx.connection(name) {
        Err(error) if error.is_not_found() => Value::Null,
        found => found.map(|found| json!([found.host, found.port, found.schema, found.extra]))?,
    };
    Ok(json!([ctx.variable(name)?, connection]))
}

fn pull(ctx: &Context, task: &str) -> TaskResult<Value> {
    Ok(json!([ctx.xcom(task).get::<Value>()?]))
}

fn params(ctx: &Context) -> TaskResult<(Option<i64>, String, Option<String>)> {
    Ok((ctx.param("limit")?, ctx.param("region")?, ctx.param("note")?))
}

fn run(ctx: &Context) -> TaskResult<Value> {
    Ok(json!([ctx.conf::<Value>()?, ctx.logical_datetime(), ctx.dag_run().run_after.as_str() > "2001"]))
}

fn backend(ctx: &Context) -> TaskResult<Value> {
    let rows: Vec<Row> = ctx.xcom("rows").get()?.unwrap_or_default();
    Ok(json!([rows.len(), rows[0].amount.0, rows[0].due, rows[0].note]))
}

fn timeout(ctx: &Context) -> TaskResult<()> {
    _ = ctx.cancellation().sleep(Duration::from_secs(600));
    ctx.push("first", &true)?;
    Ok(ctx.push("second", &true)?)
}

fn retry(ctx: &Context) -> TaskResult<Value> {
    if ctx.try_number() == 1 {
        ctx.push("stale", &true)?;
        return Err("the first try fails".into());
    }
    Ok(json!([ctx.try_number(), ctx.xcom(ctx.task_id()).key("stale").get::<Value>()?]))
}

fn echo(_: &Context, args: Echo) -> TaskResult<[Value; 1]> {
    Ok([args.value])
}

fn main() -> std::process::ExitCode {
    let mut tasks = Tasks::new();
    for (dag, form) in [("differential", "rust"), ("differential_runtimes", "runtime_rust")] {
        let id = |name: &str| format!("{form}_{name}");
        tasks = tasks
            .task(dag, &id("worker_secrets"), |ctx: &Context| secrets(ctx, "differential_worker"))
            .task(dag, &id("environment"), |ctx: &Context| secrets(ctx, "differential_environment"))
            .task(dag, &id("database"), |ctx: &Context| secrets(ctx, "differential_database"))
            .task(dag, &id("mapped"), |ctx: &Context| pull(ctx, "square"))
            .task(dag, &id("sibling"), |ctx: &Context| pull(ctx, "member"))
            .task(dag, &id("absent"), |ctx: &Context| pull(ctx, "nothing"))
            .task(dag, &id("params"), params)
            .task(dag, &id("run"), run)
            .task(dag, &id("backend"), backend)
            .task(dag, &id("backend_argument"), echo)
            .task(dag, &id("backend_mapped"), |ctx: &Context| pull(ctx, "repeat"))
            .task(dag, &id("timeout"), timeout)
            .task(dag, &id("retry"), retry)
            .task(dag, &id("callback"), |ctx: &Context| pull(ctx, "nothing"))
            .task(dag, &id("template"), echo)
            .task(dag, &id("group_argument"), echo)
            .task(dag, &id("outputs"), |_: &Context| Ok(json!({"total": Decimal("19.99".into()), "count": 2})))
            .task(dag, &id("check_limits"), |ctx: &Context| pull(ctx, "nothing"));
    }
    tasks.run()
}
