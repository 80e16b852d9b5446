//! Defines four-task Dags. The number at the end of the executable's name sets how many.
use std::process::ExitCode;

use airflow_handoff_sdk::{Context, Dag, TaskResult, Tasks};

fn nothing(_: &Context) -> TaskResult<()> {
    Ok(())
}

fn main() -> ExitCode {
    let place = std::env::current_exe().expect("this program has a place");
    let name = place.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let count: usize = name.trim_start_matches("dags_").parse().expect("the name ends in a number");
    let dags = (0..count).map(|number| {
        let dag = Dag::new(format!("native_{number}")).schedule("@daily").start_date("2026-01-01").param("limit", 3);
        let first = dag.task("extract", nothing).retries(2);
        let second = dag.task("transform", nothing).after(first);
        dag.task("load", nothing).after(second);
        dag.task("tell", nothing).after(second);
        dag
    });
    dags.fold(Tasks::new(), Tasks::dag).run()
}
