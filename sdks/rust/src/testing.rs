//! Unit testing of task functions, without Airflow.

use std::collections::{BTreeMap, HashMap};
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::Client;
use crate::context::{Context, PARAMS_KEY};
use crate::frame::Frame;
use crate::messages::{AwaitInputTask, ConnectionResult, CreateHITLDetailPayload, HITLUser, StartupDetails};
use crate::outcome::{Park, Parked, TaskError, TaskResult};
use crate::value::Value;

/// Builds a [`Context`] with given params, XComs, variables and connections.
///
/// Values are encoded and decoded as in a real run, and the builder panics if one is not JSON-compatible.
/// XComs, variables and task state that the function writes can be read back from the context. Other operations
/// return an error. The Dag, task and run IDs are `test`. For a function that asks questions, use
/// [`run`](TestContext::run).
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
    supervisor: Supervisor,
}

/// Replaces Airflow's supervisor.
#[derive(Default)]
struct Supervisor {
    /// Reply bodies by kind of object, task ID and key.
    store: HashMap<(&'static str, String, String), Value>,
    /// The questions so far, or `None` if nothing would answer them.
    asked: Option<Vec<CreateHITLDetailPayload>>,
}

/// An answer for [`TestContext::run`].
#[derive(Debug, Clone, Default)]
pub struct TestAnswer {
    options: Vec<String>,
    by: Option<String>,
    form: BTreeMap<String, Value>,
}

/// The outcome of [`TestContext::run`].
pub struct TestRun<T> {
    /// What the function returned last.
    pub result: TaskResult<T>,
    /// The questions, in order.
    pub asked: Vec<CreateHITLDetailPayload>,
    /// For reading what the function has written.
    pub context: Context,
}

impl TestAnswer {
    /// Chooses an option.
    pub fn choose(option: &str) -> Self {
        Self::default().and(option)
    }

    /// Lets the question time out.
    pub fn time_out() -> Self {
        Self::default()
    }

    /// Chooses a further option.
    pub fn and(mut self, option: &str) -> Self {
        self.options.push(option.into());
        self
    }

    /// Answers as the user with this ID or name, instead of the first assignee.
    pub fn by(mut self, user: &str) -> Self {
        self.by = Some(user.into());
        self
    }

    /// Changes a field of the form. The value is not checked against its schema.
    pub fn field(mut self, name: &str, value: impl Serialize) -> Self {
        self.form.insert(name.into(), json(value));
        self
    }

    /// Returns the event with which Airflow resumes the task, or why it would not accept the answer.
    fn into_event(self, question: &CreateHITLDetailPayload, wait: &AwaitInputTask) -> Result<Value, String> {
        let fields = question.params.iter().flatten();
        let mut values: BTreeMap<_, _> = fields
            .map(|(name, field)| (name.clone(), field.get("value").cloned().unwrap_or_default()))
            .collect();
        if self.options.is_empty() {
            wait.timeout.as_ref().ok_or("the question has no timeout")?;
            return Ok(match &question.defaults {
                Some(defaults) => json(serde_json::json!({
                    "chosen_options": defaults, "params_input": values, "timedout": true,
                })),
                None => [("error", "The response timeout expired without an answer.".into())].into(),
            });
        }
        let is_multiple = question.multiple == Some(true);
        let (chosen, options) = (&self.options, &question.options);
        if !chosen.iter().all(|option| options.contains(option)) || (chosen.len() > 1 && !is_multiple) {
            let count = if is_multiple { "any" } else { "one" };
            return Err(format!("got {chosen:?}, but the choice is {count} of {options:?}"));
        }
        for (name, value) in &self.form {
            *values.get_mut(name).ok_or(format!("the form has no field {name:?}"))? = value.clone();
        }
        let user = self.find_user(question.assigned_users.as_deref().unwrap_or_default())?;
        Ok(json(serde_json::json!({
            "chosen_options": chosen, "params_input": values, "responded_by_user": user,
        })))
    }

    fn find_user(&self, assignees: &[HITLUser]) -> Result<HITLUser, String> {
        let name = self.by.as_deref().unwrap_or("somebody");
        if assignees.is_empty() {
            return Ok(HITLUser { id: name.into(), name: name.into() });
        }
        let user = assignees.iter().find(|user| self.by.is_none() || user.id == name || user.name == name);
        user.cloned().ok_or(format!("{name:?} is not an assignee"))
    }
}

fn read_field<T: DeserializeOwned>(request: &Value, name: &str) -> T {
    request.get(name).cloned().unwrap_or_default().into_type().expect("the SDK has encoded this field")
}

fn lock(supervisor: &Mutex<Supervisor>) -> MutexGuard<'_, Supervisor> {
    supervisor.lock().unwrap_or_else(PoisonError::into_inner)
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
        self.supervisor.store.insert(("XCOM", task_id.into(), key.into()), reply(key, json(value)));
        self
    }

    /// Sets a variable.
    pub fn variable(mut self, key: &str, value: &str) -> Self {
        self.supervisor.store.insert(("VARIABLE", String::new(), key.into()), reply(key, value.into()));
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
        self.supervisor.store.insert(("CONNECTION", String::new(), conn_id), json(body));
        self
    }

    /// Returns the context. A background thread serves its requests over loopback until it is dropped.
    pub fn build(mut self) -> Context {
        let (startup, supervisor) = self.finish();
        connect(startup, supervisor)
    }

    /// Calls a task function, and gives the answers to its questions, in order. As in a real run, the function
    /// starts again after each answer.
    ///
    /// ```
    /// # use airflow_handoff_sdk::testing::{TestAnswer, TestContext};
    /// # use airflow_handoff_sdk::{Context, Question, TaskResult};
    /// fn choose(ctx: &Context) -> TaskResult<String> {
    ///     let answer = ctx.ask_human(Question::new("Which region?").options(["eu", "us"]))?;
    ///     Ok(answer.choice().to_owned())
    /// }
    ///
    /// let run = TestContext::new().run(choose, [TestAnswer::choose("us").by("ada")]);
    /// assert_eq!(run.asked[0].subject, "Which region?");
    /// assert_eq!(run.result.unwrap(), "us");
    /// ```
    ///
    /// # Panics
    /// Panics if an answer is missing or unused, or has an option, field or user that the question does not.
    #[track_caller]
    pub fn run<T>(
        mut self,
        mut function: impl FnMut(&Context) -> TaskResult<T>,
        answers: impl IntoIterator<Item = TestAnswer>,
    ) -> TestRun<T> {
        self.supervisor.asked = Some(Vec::new());
        let (mut startup, supervisor) = self.finish();
        let mut answers = answers.into_iter();
        loop {
            let context = connect(startup.clone(), supervisor.clone());
            let result = function(&context);
            let checked = match &result {
                Ok(_) => context.replay().check_complete(),
                Err(TaskError::Park(_)) => context.replay().check_unread_answers(true),
                Err(_) => Ok(()),
            };
            let result = checked.and(result);
            let asked = lock(&supervisor).asked.clone().unwrap_or_default();
            let (Some(wait), Some(question)) = (find_awaited_input(&result), asked.last()) else {
                assert!(
                    result.is_err() || answers.next().is_none(),
                    "answer {} was not used",
                    asked.len() + 1
                );
                return TestRun { result, asked, context };
            };
            let CreateHITLDetailPayload { subject, options, .. } = question;
            let Some(answer) = answers.next() else {
                panic!("the test has no answer for the question {subject:?}, with the options {options:?}");
            };
            let mut kwargs = wait.next_kwargs.clone().unwrap_or_default();
            match answer.into_event(question, wait) {
                Ok(event) => kwargs.insert("event".into(), event),
                Err(reason) => panic!("the answer to {subject:?} is not accepted: {reason}"),
            };
            startup.ti_context.next_method = Some(wait.next_method.clone());
            startup.ti_context.next_kwargs = json(kwargs);
        }
    }

    fn finish(&mut self) -> (StartupDetails, Arc<Mutex<Supervisor>>) {
        let mut startup = std::mem::take(&mut self.startup);
        let params = startup.ti_context.dag_run.conf.clone().unwrap_or_default();
        *self = std::mem::take(self).keyed_xcom("test", PARAMS_KEY, Value::from([("params", json(params))]));
        let ti = &mut startup.ti;
        (ti.dag_id, ti.task_id, ti.run_id) = ("test".into(), "test".into(), "test".into());
        (ti.try_number, ti.map_index) = (1, -1);
        (startup, Arc::new(Mutex::new(std::mem::take(&mut self.supervisor))))
    }
}

fn find_awaited_input<T>(result: &TaskResult<T>) -> Option<&AwaitInputTask> {
    match result {
        Err(TaskError::Park(Parked(park))) if let Park::Await(wait) = &**park => Some(wait),
        _ => None,
    }
}

fn connect(startup: StartupDetails, supervisor: Arc<Mutex<Supervisor>>) -> Context {
    let client = Supervisor::spawn(supervisor).expect("the test context needs a loopback connection");
    Context::new(client, startup, None)
}

impl Supervisor {
    fn spawn(supervisor: Arc<Mutex<Supervisor>>) -> std::io::Result<Client> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let client = Client::new(TcpStream::connect(listener.local_addr()?)?)?;
        let (mut stream, _) = listener.accept()?;
        std::thread::spawn(move || -> Option<()> {
            loop {
                let request = Frame::read(&mut stream).ok()?;
                let body = lock(&supervisor).handle(&Value::decode(request.body()).ok()?);
                let bytes = Value::Array(vec![request.id.into(), body]).to_bytes();
                stream.write_all(&[&(bytes.len() as u32).to_be_bytes()[..], &bytes].concat()).ok()?;
            }
        });
        Ok(client)
    }

    fn record_question(&mut self, request: &Value) -> Value {
        let Some(asked) = &mut self.asked else {
            return error(
                "GENERIC_ERROR",
                "call the function with TestContext::run, which answers its questions",
            );
        };
        asked.push(CreateHITLDetailPayload {
            ti_id: read_field(request, "ti_id"),
            options: read_field(request, "options"),
            subject: read_field(request, "subject"),
            body: read_field(request, "body"),
            defaults: read_field(request, "defaults"),
            multiple: read_field(request, "multiple"),
            params: read_field(request, "params"),
            assigned_users: read_field(request, "assigned_users"),
        });
        Value::Nil
    }

    fn handle(&mut self, request: &Value) -> Value {
        let text = |name| request.get(name).and_then(Value::as_str).unwrap_or_default();
        let (kind, key) = match text("type") {
            "GetXCom" | "SetXCom" | "DeleteXCom" => ("XCOM", text("key")),
            "GetVariable" | "PutVariable" | "DeleteVariable" => ("VARIABLE", text("key")),
            "GetTaskStateStore" | "SetTaskStateStore" | "DeleteTaskStateStore" => ("TASK_STORE", text("key")),
            "GetConnection" => ("CONNECTION", text("conn_id")),
            "MaskSecret" | "SetRenderedMapIndex" | "UpdateDagRunNote" => return Value::Nil,
            "CreateHITLDetailPayload" => return self.record_question(request),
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
