//! Async and `anyhow` tasks that exchange dates and decimals with Python. Build with `--features tokio`.
#![cfg_attr(not(feature = "tokio"), allow(unused))]

use std::process::ExitCode;

use airflow_handoff_sdk::python::{Date, DateTime, Decimal, TimeDelta, Uuid};
use airflow_handoff_sdk::{Context, TaskError, TaskResult, Tasks};
use anyhow::Context as _;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Invoice {
    id: Uuid,
    amount: i64,
    price: Decimal,
    due: Date,
    issued_at: DateTime,
    terms: TimeDelta,
    checksum: u64,
}

#[derive(Deserialize)]
struct Batch {
    invoices: Vec<Invoice>,
}

#[cfg(feature = "tokio")]
async fn sort(ctx: Context, Batch { mut invoices }: Batch) -> TaskResult<Vec<Invoice>> {
    log::warn!(count = invoices.len(); "sorting");
    invoices.sort_by_key(|invoice| invoice.due);
    let first = invoices.first().context("there are no invoices")?.due;
    tokio::task::spawn_blocking(move || ctx.push("first_due", &first)).await??;
    Ok(invoices)
}

fn load_template(ctx: &Context) -> TaskResult<String> {
    let path = ctx.variable_if_set("invoice_template")?.ok_or(TaskError::skip("no template is set"))?;
    Ok(std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?)
}

struct Lock;

impl Drop for Lock {
    fn drop(&mut self) {
        log::info!("released the lock");
    }
}

/// Runs until it is cancelled, for example by its `execution_timeout`.
async fn watch(_: Context) -> TaskResult<()> {
    let _lock = Lock;
    std::future::pending().await
}

fn main() -> ExitCode {
    let tasks = Tasks::new().task("invoices", "load_template", load_template);
    #[cfg(feature = "tokio")]
    let tasks = tasks.task("invoices", "sort", sort).task("invoices", "watch_rust", watch);
    tasks.run()
}
