//! Dags with an asset and with local dates. One of them is invalid, unless the program is being packed.
use std::process::ExitCode;

use airflow_handoff_sdk::{AssetRef, Context, Dag, TaskResult, Tasks};

fn done(_: &Context) -> TaskResult<()> {
    Ok(())
}

fn daily(id: &str, start: &str) -> Dag {
    let dag = Dag::new(id).timezone("Europe/Berlin").schedule("@daily").start_date(start);
    dag.task("load", done);
    dag
}

fn main() -> ExitCode {
    let producer = Dag::new("producer");
    producer.task("write", done).outlet(AssetRef::Uri("s3://books/ledger/"));
    let tasks = Tasks::new().dag(producer).dag(daily("berlin", "2037-01-01"));
    if std::env::args().any(|argument| argument == "--airflow-metadata") {
        return tasks.run();
    }
    tasks.dag(daily("february", "2037-02-31")).run()
}
