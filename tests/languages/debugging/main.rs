//! A task that is terminated while it waits, and a mapped one.

use std::process::{Command, ExitCode};
use std::time::Duration;

use airflow_handoff_sdk::{Context, Dag, TaskError, TaskResult};
use serde::Deserialize;

fn fetch_rates(ctx: &Context) -> TaskResult<()> {
    Command::new("sh").args(["-c", "kill $PPID"]).status()?;
    let result = ctx.cancellation().sleep(Duration::from_secs(60));
    result.map_err(|error| TaskError::message(format!("fetching rates: {error}")))
}

#[derive(Deserialize)]
struct Partition {
    region: String,
    year: i64,
}

fn load(_: &Context, given: Partition) -> TaskResult<String> {
    Ok(format!("{} {}", given.region, given.year))
}

fn main() -> ExitCode {
    let dag = Dag::new("debugging");
    dag.task("hang", fetch_rates);
    dag.task("load", load).expand("region", ["eu", "us", "asia"]).expand("year", [2025, 2026]);
    dag.run()
}
