//! Describes each value that a Python task has stored, as `tests/unit/sdks/test_stored_values.py` expects.

use airflow_handoff_sdk::python::ZonedDateTime;
use airflow_handoff_sdk::{Context, TaskResult, Tasks, Value};
use serde::de::DeserializeOwned;

#[derive(serde::Deserialize)]
struct Order {
    amount: i64,
}

fn pull<T: DeserializeOwned>(ctx: &Context) -> TaskResult<T> {
    Ok(ctx.xcom("upstream").get()?.expect("the test stores a value"))
}

fn read(ctx: &Context) -> TaskResult<String> {
    let kind: String = ctx.xcom("upstream").key("kind").get()?.unwrap_or_default();
    if kind == "time" {
        let value: ZonedDateTime = pull(ctx)?;
        ctx.push("passed", &value)?;
        return Ok(value.time.format("%Y-%m-%d %H:%M %z").to_string());
    }
    ctx.push("passed", &pull::<Value>(ctx)?)?;
    Ok(match kind.as_str() {
        "bool" => pull::<bool>(ctx)?.to_string(),
        "number" => pull::<f64>(ctx)?.to_string(),
        "record" => pull::<Order>(ctx)?.amount.to_string(),
        "list" => pull::<Vec<i64>>(ctx)?.iter().sum::<i64>().to_string(),
        _ => pull(ctx)?,
    })
}

fn main() -> std::process::ExitCode {
    Tasks::new().task("values", "read", read).run()
}
