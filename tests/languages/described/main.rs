//! Builds the Dags that are described on standard input, for the comparison with Airflow's Python SDK.

use std::time::Duration;

use airflow_handoff_sdk::{AssetRef, Context, Dag, DagTask, Schedule, Tasks};
use serde_json::Value as Json;

fn read<T: serde::de::DeserializeOwned>(value: &Json) -> T {
    T::deserialize(value).unwrap()
}

fn text(value: &Json) -> &str {
    value.as_str().unwrap()
}

fn list(value: &Json) -> &[Json] {
    value.as_array().unwrap()
}

fn seconds(value: &Json) -> Duration {
    Duration::from_secs_f64(read(value))
}

/// Calls the setter of each option that is present.
macro_rules! set {
    ($owner:ident, $spec:ident, $($convert:expr => $($name:ident)*;)*) => {$($(
        if let Some(value) = $spec["options"].get(stringify!($name)) {
            $owner = $owner.$name($convert(value));
        }
    )*)*};
}

fn add_task<'a>(dag: &'a Dag, spec: &Json, earlier: &[DagTask<'a>]) -> DagTask<'a> {
    let (id, nothing) = (text(&spec["id"]), |_: &Context| Ok(()));
    let mut task = match list(&spec["group"]) {
        [] if read(&spec["branch"]) => dag.branch(id, nothing),
        [] => dag.task(id, nothing),
        [first, rest @ ..] => {
            let first = &*Box::leak(Box::new(dag.group(text(first))));
            rest.iter().fold(first, |outer, id| Box::leak(Box::new(outer.group(text(id))))).task(id, nothing)
        }
    };
    set! { task, spec,
        text => display_name doc_md owner queue trigger_rule pool;
        seconds => retry_delay max_retry_delay execution_timeout;
        read => retries retry_exponential_backoff depends_on_past wait_for_downstream pool_slots priority_weight
            max_active_tis_per_dag max_active_tis_per_dagrun;
    }
    for arg in list(&spec["args"]) {
        let name = text(&arg["name"]);
        match (read(&arg["expand"]), read::<Option<usize>>(&arg["task"])) {
            (true, Some(n)) => task.expand(name, earlier[n]),
            (true, None) => task.expand(name, &arg["value"]),
            (false, Some(n)) => task.arg(name, earlier[n]),
            (false, None) => task.arg(name, &arg["value"]),
        };
    }
    list(&spec["inlets"]).iter().fold(task, |task, name| task.inlet(AssetRef::Name(text(name))));
    list(&spec["outlets"]).iter().fold(task, |task, name| task.outlet(AssetRef::Name(text(name))));
    list(&spec["setups"]).iter().fold(task, |task, n| task.as_teardown([earlier[read::<usize>(n)]]))
}

fn build(spec: &Json) -> Dag {
    let schedule = match &spec["schedule"] {
        Json::Null => Schedule::Never,
        Json::String(cron) => cron.as_str().into(),
        assets @ Json::Array(_) => Schedule::Assets(read(assets)),
        interval => seconds(interval).into(),
    };
    let mut dag = Dag::new(text(&spec["id"])).schedule(schedule).timezone(text(&spec["timezone"]));
    set! { dag, spec,
        text => description display_name doc_md start_date end_date;
        seconds => dagrun_timeout;
        read::<Vec<String>> => tags;
        read => catchup max_active_runs max_active_tasks max_consecutive_failed_dag_runs fail_fast
            is_paused_upon_creation;
    }
    for param in list(&spec["params"]) {
        dag = dag.param_with(text(&param["name"]), &param["default"], param["schema"].clone());
    }
    let mut tasks = Vec::new();
    for task in list(&spec["tasks"]) {
        tasks.push(add_task(&dag, task, &tasks));
    }
    for (task, spec) in tasks.iter().zip(list(&spec["tasks"])) {
        list(&spec["after"]).iter().fold(*task, |task, n| task.after(tasks[read::<usize>(n)]));
    }
    dag
}

fn main() -> std::process::ExitCode {
    let specs: Vec<Json> = serde_json::from_reader(std::io::stdin().lock()).unwrap();
    specs.iter().map(build).fold(Tasks::new(), Tasks::dag).run()
}
