//! Unit testing of task functions, without Airflow.

use std::collections::HashMap;
use std::io::Write;
use std::net::{TcpListener, TcpStream};

use serde::Serialize;

use crate::client::Client;
use crate::context::{Context, PARAMS_KEY};
use crate::frame::Frame;
use crate::messages::{ConnectionResult, StartupDetails};
use crate::value::Value;

/// Builds a [`Context`] with given params, XComs, variables and connections.
///
/// Values are encoded and decoded as in a real run, and the builder panics if one is not JSON-compatible.
/// XComs, variables and task state that the function writes can be read back from the context. Other operations
/// return an error. The Dag, task and run IDs are `test`.
///
/// ```
/// # use airflow_handoff_sdk::{testing::TestContext, Context, TaskResult};
/// fn total(ctx: &Context) -> TaskResult<i64> {
///     let rows: Vec<i64> = ctx.xcom("extract").get()?.unwrap_or_default();
///     Ok(rows.iter().take(ctx.param("limit")?).sum())
/// }
///
/// let ctx = TestContext::new().xcom("extract", [1, 2, 3]).param("limit", 2).build();
/// assert_eq!(total(&ctx).unwrap(), 3);
/// ```
#[derive(Default)]
pub struct TestContext {
    startup: StartupDetails,
    /// Reply bodies by kind of object, task ID and key.
    store: HashMap<(&'static str, String, String), Value>,
}

fn json(value: impl Serialize) -> Value {
    Value::from_json(&value).expect("test inputs must be JSON-compatible")
}

fn reply(key: &str, value: Value) -> Value {
    [("key", key.into()), ("value", value)].into()
}

fn error(code: &str, detail: &str) -> Value {
    [("type", "ErrorResponse".into()), ("error", code.into()), ("detail", detail.into())].into()
}

impl TestContext {
    /// Creates a builder with no data.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a param, which is also part of the run's `conf`.
    pub fn param(mut self, name: &str, value: impl Serialize) -> Self {
        let conf = self.startup.ti_context.dag_run.conf.get_or_insert_with(Default::default);
        conf.insert(name.into(), json(value));
        self
    }

    /// Sets the return value of an upstream task.
    pub fn xcom(self, task_id: &str, value: impl Serialize) -> Self {
        self.keyed_xcom(task_id, "return_value", value)
    }

    /// Sets an XCom with a custom key.
    pub fn keyed_xcom(mut self, task_id: &str, key: &str, value: impl Serialize) -> Self {
        self.store.insert(("XCOM", task_id.into(), key.into()), reply(key, json(value)));
        self
    }

    /// Sets a variable.
    pub fn variable(mut self, key: &str, value: &str) -> Self {
        self.store.insert(("VARIABLE", String::new(), key.into()), reply(key, value.into()));
        self
    }

    /// Adds a connection.
    pub fn connection(mut self, connection: ConnectionResult) -> Self {
        let ConnectionResult { conn_id, conn_type, host, schema, login, password, port, extra, .. } =
            connection;
        let body = serde_json::json!({
            "conn_id": conn_id, "conn_type": conn_type, "host": host, "schema": schema, "login": login,
            "password": password, "port": port, "extra": extra,
        });
        self.store.insert(("CONNECTION", String::new(), conn_id), json(body));
        self
    }

    /// Returns the context. A background thread serves its requests over loopback until it is dropped.
    pub fn build(mut self) -> Context {
        let mut startup = std::mem::take(&mut self.startup);
        let params = startup.ti_context.dag_run.conf.clone().unwrap_or_default();
        self = self.keyed_xcom("test", PARAMS_KEY, Value::from([("params", json(params))]));
        let ti = &mut startup.ti;
        (ti.dag_id, ti.task_id, ti.run_id) = ("test".into(), "test".into(), "test".into());
        (ti.try_number, ti.map_index) = (1, -1);
        let client = self.spawn().expect("the test context needs a loopback connection");
        Context::new(client, startup, None)
    }

    fn spawn(mut self) -> std::io::Result<Client> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let client = Client::new(TcpStream::connect(listener.local_addr()?)?)?;
        let (mut stream, _) = listener.accept()?;
        std::thread::spawn(move || -> Option<()> {
            loop {
                let request = Frame::read(&mut stream).ok()?;
                let body = self.handle(&Value::decode(request.body()).ok()?);
                let bytes = Value::Array(vec![request.id.into(), body]).to_bytes();
                stream.write_all(&[&(bytes.len() as u32).to_be_bytes()[..], &bytes].concat()).ok()?;
            }
        });
        Ok(client)
    }

    fn handle(&mut self, request: &Value) -> Value {
        let text = |name| request.get(name).and_then(Value::as_str).unwrap_or_default();
        let (kind, key) = match text("type") {
            "GetXCom" | "SetXCom" | "DeleteXCom" => ("XCOM", text("key")),
            "GetVariable" | "PutVariable" | "DeleteVariable" => ("VARIABLE", text("key")),
            "GetTaskStateStore" | "SetTaskStateStore" | "DeleteTaskStateStore" => ("TASK_STORE", text("key")),
            "GetConnection" => ("CONNECTION", text("conn_id")),
            "MaskSecret" | "SetRenderedMapIndex" | "UpdateDagRunNote" => return Value::Nil,
            _ => {
                return error(
                    "GENERIC_ERROR",
                    "not supported by TestContext; use `handoff run` or `handoff test`",
                );
            }
        };
        let slot = (kind, text("task_id").to_owned(), key.to_owned());
        match (&text("type")[..3], self.store.get(&slot)) {
            ("Get", Some(body)) => return body.clone(),
            ("Get", None) if kind == "XCOM" => return reply(key, Value::Nil),
            ("Get", None) => return error(&format!("{kind}_NOT_FOUND"), key),
            ("Del", _) => self.store.remove(&slot),
            _ => self.store.insert(slot, reply(key, request.get("value").cloned().unwrap_or_default())),
        };
        Value::Nil
    }
}
