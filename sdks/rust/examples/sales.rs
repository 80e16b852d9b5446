//! A native Dag with an approval task. The Go and Python SDKs contain the same example.

use std::process::ExitCode;
use std::time::Duration;

use airflow_handoff_sdk::{ApprovalPolicy, AssetRef, Context, Dag, TaskResult};
use serde::Deserialize;

fn extract(ctx: &Context) -> TaskResult<Vec<i64>> {
    let limit: i64 = ctx.param("limit")?;
    Ok((1..=limit).collect())
}

#[derive(Deserialize)]
struct One {
    row: i64,
    factor: i64,
    plus: i64,
}

fn scale(_: &Context, given: One) -> TaskResult<i64> {
    Ok(given.row * given.factor + given.plus)
}

#[derive(Deserialize)]
struct Rows {
    rows: Vec<i64>,
}

fn total(_: &Context, given: Rows) -> TaskResult<i64> {
    Ok(given.rows.iter().sum())
}

#[derive(Deserialize)]
struct Payment {
    amount: i64,
}

fn choose(_: &Context, given: Payment) -> TaskResult<&'static str> {
    Ok(if given.amount > 5 { "approve" } else { "small" })
}

fn pay(_: &Context, given: Payment) -> TaskResult<i64> {
    Ok(given.amount)
}

fn done(_: &Context) -> TaskResult<()> {
    tracing::info!("done");
    Ok(())
}

fn main() -> ExitCode {
    let sales = Dag::new("sales_rust")
        .schedule("@daily")
        .start_date("2026-01-01")
        .tags(["example"])
        .param("limit", 3);
    let rows = sales.task("extract", extract).retries(2).retry_delay(Duration::from_secs(5));
    let scaled = sales.task("scale", scale).expand("row", rows).expand("factor", [1, 10]).arg("plus", 1);
    let sum = sales.task("total", total).arg("rows", scaled);
    let choice = sales.branch("choose", choose).arg("amount", sum);
    let approved = sales.approve_value("approve", sum, ApprovalPolicy::new("Pay this total?")).after(choice);
    sales.task("small", done).after(choice);
    let books = sales.group("books");
    let opened = books.task("unlock", done).after(approved);
    let paid = books.task("pay", pay).arg("amount", approved).after(opened).outlet(AssetRef::Name("books"));
    books.task("lock", done).after(paid).as_teardown([opened]);
    sales.run()
}
