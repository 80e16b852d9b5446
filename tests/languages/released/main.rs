//! Reports the values that a program receives. It uses only the API of commit 769aa2f.
#![allow(dead_code)]

use std::collections::BTreeMap;
use std::fmt::Debug;

use airflow_handoff_sdk::{Context, TaskResult, Tasks, Value};
use serde::{de::DeserializeOwned, Deserialize, Serialize};
use serde_json::Value as Json;

type Received = BTreeMap<String, String>;

#[derive(Debug, Serialize, Deserialize)]
struct Order {
    amount: i64,
    note: Option<String>,
}

fn get<T: DeserializeOwned + Debug>(ctx: &Context, task: &str) -> Option<String> {
    Some(ctx.xcom(task).get::<T>().ok()?.map_or("None".into(), |value| format!("{value:?}")))
}

fn read(ctx: &Context) -> TaskResult<Received> {
    let mut received = Received::new();
    for name in ctx.variable("names")?.split(' ') {
        for (reader, value) in [
            ("Value", get::<Value>(ctx, name)),
            ("json", get::<Json>(ctx, name)),
            ("i64", get::<i64>(ctx, name)),
            ("f64", get::<f64>(ctx, name)),
            ("String", get::<String>(ctx, name)),
            ("Vec", get::<Vec<i64>>(ctx, name)),
            ("struct", get::<Order>(ctx, name)),
        ] {
            received.extend(value.map(|value| (format!("{name} as {reader}"), value)));
        }
    }
    Ok(received)
}

#[derive(Serialize)]
enum Shape {
    Unit,
    Struct { side: f32 },
}

#[derive(Serialize)]
struct Written {
    order: Order,
    whole: f64,
    large: u64,
    unit: Shape,
    float32: Shape,
    wait: std::time::Duration,
}

fn write(_: &Context) -> TaskResult<Written> {
    Ok(Written {
        order: Order { amount: 420, note: None },
        whole: 2.0,
        large: u64::MAX,
        unit: Shape::Unit,
        float32: Shape::Struct { side: 19.99 },
        wait: std::time::Duration::from_millis(1500),
    })
}

#[derive(Deserialize)]
struct Given {
    anything: Value,
    order: Order,
    limit: Option<i64>,
}

fn bind(_: &Context, args: Given) -> TaskResult<BTreeMap<&'static str, String>> {
    let Given { anything, order, limit } = args;
    Ok([("anything", format!("{anything:?}")), ("order", format!("{order:?}")), ("limit", format!("{limit:?}"))].into())
}

fn main() -> std::process::ExitCode {
    Tasks::new().task("d", "read", read).task("d", "write", write).task("d", "bind", bind).run()
}
