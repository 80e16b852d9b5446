use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Connection;
use crate::cancel::CancellationToken;
use crate::client::Client;
use crate::de::{Mode, from_bytes};
use crate::envelope::Envelope;
use crate::error::Error;
use crate::frame::Frame;
use crate::messages::*;
use crate::msgpack::{Reader, Token};
use crate::outcome::{Defer, Park, Parked, TaskError, TaskResult};
use crate::plan::{Definition, TaskDefinition};
use crate::python::DateTime;
use crate::replay::{self, Replay};
use crate::ser::to_bytes;
use crate::time;
use crate::value::Value;
use crate::when::When;

type Map = BTreeMap<String, Value>;

/// The virtual XCom through which Handoff provides the params of a Python Dag.
pub(crate) const PARAMS_KEY: &str = "handoff_params";
const NO_DEFAULTS: &str =
    "it is not in the run's conf, and its default is unavailable without Handoff on the API server";

/// Describes the running task instance and gives it access to Airflow.
///
/// Clones are cheap, refer to the same task instance, and can be moved to other threads.
#[derive(Clone)]
pub struct Context {
    client: Arc<Client>,
    startup: Arc<StartupDetails>,
    replay: Arc<Mutex<Replay>>,
    emitted: Arc<Mutex<Emitted>>,
    cancellation: CancellationToken,
    /// The Dag, if this program defines it.
    pub(crate) dag: Option<Arc<Definition>>,
}

#[derive(Default)]
pub(crate) struct Emitted {
    pub(crate) outlets: Vec<AssetProfile>,
    pub(crate) events: Vec<Map>,
    pub(crate) label: Option<String>,
    skipped: BTreeSet<String>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Converts a "not found" error to `None`.
pub(crate) fn optional<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => Err(error),
    }
}

impl Context {
    pub(crate) fn new(client: Client, startup: StartupDetails, dag: Option<Arc<Definition>>) -> Context {
        let server = &startup.ti_context;
        let replay = Arc::new(Mutex::new(Replay::new(server.next_method.as_deref(), &server.next_kwargs)));
        if let Some(Ok(carrier)) = startup.ti.context_carrier.as_ref().map(to_bytes) {
            client.set_carrier(carrier);
        }
        let (emitted, cancellation) = Default::default();
        Context { client: client.into(), startup: startup.into(), replay, emitted, cancellation, dag }
    }

    /// Returns the token that is cancelled when the process receives SIGTERM.
    pub fn cancellation(&self) -> &CancellationToken {
        &self.cancellation
    }

    /// Returns the client, which can send any request in [`messages`](crate::messages).
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the complete startup message.
    pub fn startup(&self) -> &StartupDetails {
        &self.startup
    }

    /// Returns the name and arguments of the resume function, if the task is resuming.
    pub(crate) fn resumed(&self) -> Option<(&str, &Value)> {
        let server = &self.startup.ti_context;
        replay::resumed(server.next_method.as_deref()?, &server.next_kwargs)
    }

    pub(crate) fn replay(&self) -> MutexGuard<'_, Replay> {
        lock(&self.replay)
    }

    /// Returns the definition of this task, if it belongs to a native Dag.
    pub(crate) fn definition(&self) -> Option<&TaskDefinition> {
        self.dag.as_ref()?.steps.get(self.task_id())
    }

    pub(crate) fn emitted(&self) -> MutexGuard<'_, Emitted> {
        lock(&self.emitted)
    }

    /// Returns the task instance's UUID.
    pub fn ti_id(&self) -> &str {
        &self.startup.ti.id
    }

    /// Returns the Dag ID.
    pub fn dag_id(&self) -> &str {
        &self.startup.ti.dag_id
    }

    /// Returns the task ID.
    pub fn task_id(&self) -> &str {
        &self.startup.ti.task_id
    }

    /// Returns the run ID.
    pub fn run_id(&self) -> &str {
        &self.startup.ti.run_id
    }

    /// Returns the try number, starting at 1.
    pub fn try_number(&self) -> i64 {
        self.startup.ti.try_number
    }

    /// Returns the map index, or -1 if the task is not mapped.
    pub fn map_index(&self) -> i64 {
        self.startup.ti.map_index
    }

    /// Returns the task instance's `max_tries`.
    pub fn max_tries(&self) -> i64 {
        self.startup.ti_context.max_tries
    }

    /// Returns whether the task is retried if this try fails.
    pub fn should_retry(&self) -> bool {
        self.startup.ti_context.should_retry
    }

    /// Returns how many times this try has been rescheduled.
    pub fn reschedule_count(&self) -> i64 {
        self.startup.ti_context.task_reschedule_count
    }

    /// Returns the Dag run.
    pub fn dag_run(&self) -> &DagRun {
        &self.startup.ti_context.dag_run
    }

    /// Returns the run's `conf` as a struct, a map or a [`Value`].
    ///
    /// # Errors
    /// Returns [`Error::Mismatch`] if it has another type.
    pub fn conf<T: DeserializeOwned>(&self) -> Result<T, Error> {
        Value::from_json(&self.dag_run().conf.clone().unwrap_or_default())?.into_type()
    }

    /// Returns a param: the value that the run was triggered with, or the default.
    ///
    /// A stub task gets the defaults from Handoff's API server plugin. Without it, only the run's `conf` is
    /// known.
    ///
    /// ```
    /// # use airflow_handoff_sdk::testing::TestContext;
    /// let ctx = TestContext::new().param("limit", 3).build();
    /// assert_eq!(ctx.param::<u32>("limit")?, 3);
    /// assert_eq!(ctx.param::<Option<String>>("region")?, None);
    /// # Ok::<(), airflow_handoff_sdk::Error>(())
    /// ```
    ///
    /// # Errors
    /// Returns [`Error::Mismatch`] if the param has another type, or if it does not exist and `T` is not an
    /// `Option`.
    pub fn param<T: DeserializeOwned>(&self, name: &str) -> Result<T, Error> {
        self.param_value(name)
            .and_then(Value::into_type)
            .map_err(|error| error.add_subject(format_args!("param {name:?}")))
    }

    fn param_value(&self, name: &str) -> Result<Value, Error> {
        let conf_value = self.dag_run().conf.as_ref().and_then(|conf| conf.get(name)).cloned();
        if let Some(dag) = &self.dag {
            let default = Value::from_json(&dag.params.get(name))?;
            return Ok(conf_value.map(|value| crate::form::restore_type(&default, value)).unwrap_or(default));
        }
        match self.xcom(self.task_id()).key(PARAMS_KEY).map_index(-1).get::<Value>()? {
            Some(served) => {
                Ok(served.get("params").and_then(|all| all.get(name)).cloned().unwrap_or_default())
            }
            None => conf_value.ok_or_else(|| Error::Mismatch(NO_DEFAULTS.into())),
        }
    }

    /// Skips the direct downstream tasks in a native Dag, except for `tasks`, their descendants and
    /// teardowns.
    ///
    /// # Errors
    /// Fails if one of `tasks` is not directly downstream. See also [`Client::request`].
    pub fn follow(&self, tasks: &[&str]) -> TaskResult<()> {
        let Some(dag) = &self.dag else {
            return Err(TaskError::message("this program does not define the Dag; use skip_downstream"));
        };
        let skipped = dag.tasks_to_skip(self.task_id(), tasks).map_err(TaskError::message)?;
        if !skipped.is_empty() {
            self.skip_downstream(skipped)?;
        }
        Ok(())
    }

    /// Returns the run's logical date, if it has one.
    pub fn logical_datetime(&self) -> Option<DateTime> {
        self.dag_run().logical_date.as_ref()?.parse().ok().map(DateTime)
    }

    /// Starts a query for the XComs of a task in this run.
    ///
    /// ```
    /// # use airflow_handoff_sdk::testing::TestContext;
    /// let ctx = TestContext::new().xcom("extract", [1, 2, 3]).build();
    /// assert_eq!(ctx.xcom("extract").get::<Vec<i64>>()?, Some(vec![1, 2, 3]));
    /// assert_eq!(ctx.xcom("extract").key("rejected").get::<Vec<i64>>()?, None);
    /// # Ok::<(), airflow_handoff_sdk::Error>(())
    /// ```
    pub fn xcom<'a>(&'a self, task_id: &'a str) -> XCom<'a> {
        XCom {
            context: self,
            task_id,
            key: "return_value",
            dag_id: self.dag_id(),
            run_id: self.run_id(),
            map_index: None,
            prior: false,
        }
    }

    /// Stores a value as an XCom of this task.
    ///
    /// # Errors
    /// Returns [`Error::NotJson`] if the value is not JSON-compatible. See also [`Client::request`].
    pub fn push(&self, key: &str, value: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        self.set_xcom(
            key,
            &to_bytes(value).map_err(|error| error.add_subject(format_args!("XCom {key:?}")))?,
            None,
        )
    }

    pub(crate) fn push_result(&self, value: &[u8]) -> Result<(), Error> {
        let mappable = self.map_index() < 0 && Envelope::at(Reader(value)).is_none();
        let length = match Reader(value).token() {
            Ok(Token::Nil) => return Ok(()),
            Ok(Token::Array(size) | Token::Map(size)) if mappable => Some(size.into()),
            _ => None,
        };
        match self.set_xcom("return_value", value, length) {
            // Airflow denies a length above [core] max_map_length. That matters only if a task expands over
            // the value, which the protocol does not reveal, so the value is stored without a length.
            Err(Error::Refused { detail, .. })
                if length.is_some() && detail.to_string().contains("unmappable_return_value_length") =>
            {
                self.set_xcom("return_value", value, None)
            }
            other => other,
        }
    }

    fn set_xcom(&self, key: &str, value: &[u8], mapped_length: Option<i64>) -> Result<(), Error> {
        let message = SetXCom {
            key: key.into(),
            dag_id: self.dag_id().into(),
            run_id: self.run_id().into(),
            task_id: self.task_id().into(),
            map_index: Some(self.map_index()),
            mapped_length,
            ..Default::default()
        };
        self.client.store(&message, value)
    }

    /// Deletes an XCom of this task.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn delete_xcom(&self, key: &str) -> Result<(), Error> {
        let message = DeleteXCom {
            key: key.into(),
            dag_id: self.dag_id().into(),
            run_id: self.run_id().into(),
            task_id: self.task_id().into(),
            map_index: Some(self.map_index()),
            ..Default::default()
        };
        self.client.request(&message).map(drop)
    }

    /// Returns a connection.
    ///
    /// ```
    /// # use airflow_handoff_sdk::{testing::TestContext, Connection};
    /// # let (host, extra) = (Some("db.example".into()), Some(r#"{"sslmode": "require"}"#.into()));
    /// # let db = Connection { conn_id: "db".into(), host, extra, ..Default::default() };
    /// # let ctx = TestContext::new().connection(db).build();
    /// #[derive(serde::Deserialize)]
    /// struct Options {
    ///     sslmode: String,
    /// }
    ///
    /// let db = ctx.connection("db")?;
    /// assert_eq!(db.host.as_deref(), Some("db.example"));
    /// assert_eq!(db.extra_json::<Options>()?.sslmode, "require");
    /// # Ok::<(), airflow_handoff_sdk::Error>(())
    /// ```
    ///
    /// # Errors
    /// Use [`Error::is_not_found`] to detect a missing connection.
    pub fn connection(&self, conn_id: &str) -> Result<Connection, Error> {
        self.client.ask(&GetConnection { conn_id: conn_id.into(), ..Default::default() })
    }

    /// Returns the value of a variable.
    ///
    /// # Errors
    /// Use [`Error::is_not_found`] to detect a missing variable.
    pub fn variable(&self, key: &str) -> Result<String, Error> {
        let reply: VariableResult =
            self.client.ask(&GetVariable { key: key.into(), ..Default::default() })?;
        Ok(reply.value.unwrap_or_default())
    }

    /// Returns the value of a variable, or `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn variable_if_set(&self, key: &str) -> Result<Option<String>, Error> {
        optional(self.variable(key))
    }

    /// Sets a variable. As in Python, this also replaces its description.
    ///
    /// ```
    /// # use airflow_handoff_sdk::testing::TestContext;
    /// # let ctx = TestContext::new().build();
    /// ctx.set_variable("region", "eu", Some("The region of the last import"))?;
    /// assert_eq!(ctx.variable("region")?, "eu");
    /// # Ok::<(), airflow_handoff_sdk::Error>(())
    /// ```
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn set_variable(&self, key: &str, value: &str, description: Option<&str>) -> Result<(), Error> {
        let description = description.map(str::to_owned);
        self.client
            .request(&PutVariable {
                key: key.into(),
                value: Some(value.into()),
                description,
                ..Default::default()
            })
            .map(drop)
    }

    /// Deletes a variable.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn delete_variable(&self, key: &str) -> Result<(), Error> {
        self.client.request(&DeleteVariable { key: key.into(), ..Default::default() }).map(drop)
    }

    /// Returns the keys of all variables, optionally filtered by prefix.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn variable_keys(&self, prefix: Option<&str>) -> Result<Vec<String>, Error> {
        let mut keys: Vec<String> = Vec::new();
        loop {
            let page: VariableKeysResult = self.client.ask(&GetVariableKeys {
                prefix: prefix.map(str::to_owned),
                limit: Some(1000),
                offset: Some(keys.len() as i64),
                ..Default::default()
            })?;
            let has_keys = !page.keys.is_empty();
            keys.extend(page.keys);
            if !has_keys || keys.len() as i64 >= page.total_entries {
                return Ok(keys);
            }
        }
    }

    /// Returns the state store, whose values persist across the tries of this task instance.
    ///
    /// ```
    /// # use airflow_handoff_sdk::testing::TestContext;
    /// # let ctx = TestContext::new().build();
    /// let page: u32 = ctx.state().get("page")?.unwrap_or(0);
    /// ctx.state().set("page", &(page + 1), None)?;
    /// assert_eq!(ctx.state().get("page")?, Some(1));
    /// # Ok::<(), airflow_handoff_sdk::Error>(())
    /// ```
    pub fn state(&self) -> TaskStore<'_> {
        TaskStore(self)
    }

    /// Masks a value in the rest of the task log.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn mask_secret(&self, value: &str) -> Result<(), Error> {
        self.client.request(&MaskSecret { value: value.into(), name: None, ..Default::default() }).map(drop)
    }

    /// Sets the label of this mapped task instance in the Airflow UI.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn set_map_index_label(&self, label: &str) -> Result<(), Error> {
        self.emitted().label = Some(label.to_owned());
        self.client
            .request(&SetRenderedMapIndex { rendered_map_index: label.into(), ..Default::default() })
            .map(drop)
    }

    /// Sets the note of this Dag run, or removes it if `note` is empty.
    ///
    /// # Errors
    /// Fails before Airflow 3.4. See also [`Client::request`].
    pub fn set_run_note(&self, note: &str) -> Result<(), Error> {
        self.client
            .request(&UpdateDagRunNote { ti_id: self.ti_id().into(), note: Some(note.into()) })
            .map(drop)
    }

    /// Skips downstream tasks, given as IDs or as `(id, map_index)`.
    ///
    /// In a native Dag, direct downstream tasks that are given as IDs stay skipped if they are cleared.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn skip_downstream<T: Into<Downstream>>(
        &self,
        tasks: impl IntoIterator<Item = T>,
    ) -> Result<(), Error> {
        let tasks: Vec<Value> = tasks.into_iter().map(|task| task.into().0).collect();
        if let Some(task) = self.definition() {
            // The scheduler checks this XCom when a downstream task is cleared.
            let skipped = &mut self.emitted().skipped;
            skipped.extend(tasks.iter().filter_map(Value::as_str).map(str::to_owned));
            let followed: Vec<_> = task.downstream.iter().filter(|id| !skipped.contains(*id)).collect();
            self.push("skipmixin_key", &serde_json::json!({"skipped": skipped, "followed": followed}))?;
        }
        self.client.request(&SkipDownstreamTasks { tasks, ..Default::default() }).map(drop)
    }

    /// Defers the task until a trigger fires.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use airflow_handoff_sdk::{testing::TestContext, Context, Defer, TaskResult, Tasks};
    /// fn wait(ctx: &Context) -> TaskResult<()> {
    ///     ctx.defer(Defer::for_duration(Duration::from_secs(3600), "report"))
    /// }
    ///
    /// let tasks = Tasks::new()
    ///     .task("sales", "wait", wait)
    ///     .resume("sales", "wait", "report", |_: &Context| Ok("an hour has passed"));
    /// assert!(wait(&TestContext::new().build()).unwrap_err().is_suspended());
    /// ```
    ///
    /// # Errors
    /// Always returns an error, which the task must return so that the process exits.
    pub fn defer<T>(&self, defer: Defer) -> TaskResult<T> {
        Err(defer.into_error())
    }

    /// Runs the function again from the start at a given time or after a delay, as the same try.
    ///
    /// Wait at least ten seconds. Airflow 3.3 can fail a task with "state mismatch" if it is due before the
    /// scheduler has seen its previous process exit. This also applies to triggers that fire immediately.
    ///
    /// # Errors
    /// Always returns an error, which the task must return so that the process exits.
    pub fn reschedule<T>(&self, when: impl Into<When>) -> TaskResult<T> {
        Err(TaskError::Park(Parked(Box::new(Park::Reschedule(RescheduleTask {
            reschedule_date: when.into().text(),
            end_date: time::now(),
            ..Default::default()
        })))))
    }
}

/// A downstream task, or one instance of a mapped one.
#[derive(Debug, Clone, PartialEq)]
pub struct Downstream(Value);

impl From<&str> for Downstream {
    fn from(task_id: &str) -> Self {
        Downstream(task_id.into())
    }
}

impl From<(&str, i64)> for Downstream {
    fn from((task_id, map_index): (&str, i64)) -> Self {
        Downstream(Value::Array(vec![task_id.into(), map_index.into()]))
    }
}

/// An XCom query. Run it with [`get`](XCom::get) or [`all`](XCom::all).
#[derive(Clone)]
pub struct XCom<'a> {
    context: &'a Context,
    task_id: &'a str,
    key: &'a str,
    dag_id: &'a str,
    run_id: &'a str,
    map_index: Option<i64>,
    prior: bool,
}

impl<'a> XCom<'a> {
    /// Selects a key other than `return_value`.
    pub fn key(mut self, key: &'a str) -> Self {
        self.key = key;
        self
    }

    /// Selects one instance of a mapped task.
    pub fn map_index(mut self, map_index: i64) -> Self {
        self.map_index = Some(map_index);
        self
    }

    /// Selects another Dag run.
    pub fn run(mut self, dag_id: &'a str, run_id: &'a str) -> Self {
        (self.dag_id, self.run_id) = (dag_id, run_id);
        self
    }

    /// Also searches earlier runs.
    pub fn include_prior_dates(mut self) -> Self {
        self.prior = true;
        self
    }

    /// Returns the value, or `None` if it does not exist.
    ///
    /// For a mapped task with several instances, the value is a list, as with `xcom_pull`. [`all`](XCom::all)
    /// returns a list for any number of instances.
    ///
    /// # Errors
    /// Returns [`Error::Mismatch`] if the value has another type. See also [`Client::request`].
    pub fn get<T: DeserializeOwned>(&self) -> Result<Option<T>, Error> {
        self.decode(&self.fetch()?)
    }

    fn decode<T: DeserializeOwned>(&self, reply: &Frame) -> Result<T, Error> {
        from_bytes(reply.payload(), Mode::Revived).map_err(|error| {
            error.add_subject(format_args!("XCom {:?} of task {:?}", self.key, self.task_id))
        })
    }

    pub(crate) fn fetch(&self) -> Result<Frame, Error> {
        let request = GetXCom {
            key: self.key.into(),
            dag_id: self.dag_id.into(),
            run_id: self.run_id.into(),
            task_id: self.task_id.into(),
            map_index: self.map_index,
            include_prior_dates: Some(self.prior),
            ..Default::default()
        };
        self.context.client.fetch(&request)
    }

    /// Returns the values of all instances of a mapped task, ordered by map index.
    ///
    /// # Errors
    /// See [`XCom::get`].
    pub fn all<T: DeserializeOwned>(&self) -> Result<Vec<T>, Error> {
        self.decode(&self.fetch_all()?).map(Option::unwrap_or_default)
    }

    pub(crate) fn fetch_all(&self) -> Result<Frame, Error> {
        let request = GetXComSequenceSlice {
            key: self.key.into(),
            dag_id: self.dag_id.into(),
            run_id: self.run_id.into(),
            task_id: self.task_id.into(),
            ..Default::default()
        };
        self.context.client.fetch(&request)
    }
}

/// Values that persist across the tries of a task instance.
pub struct TaskStore<'a>(&'a Context);

impl TaskStore<'_> {
    /// Returns a value, or `None` if it does not exist.
    ///
    /// # Errors
    /// Returns [`Error::Mismatch`] if the value has another type. See also [`Client::request`].
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Error> {
        let request =
            GetTaskStateStore { ti_id: self.0.ti_id().into(), key: key.into(), ..Default::default() };
        decode_stored_value(key, self.0.client.fetch(&request))
    }

    /// Stores a value, with an optional expiry time.
    ///
    /// # Errors
    /// Returns [`Error::NotJson`] if the value is not JSON-compatible. See also [`Client::request`].
    pub fn set(&self, key: &str, value: &impl Serialize, expires: Option<When>) -> Result<(), Error> {
        let request = SetTaskStateStore {
            ti_id: self.0.ti_id().into(),
            key: key.into(),
            expires_at: expires.map(When::text),
            ..Default::default()
        };
        self.0.client.store(&request, &to_bytes(value)?)
    }

    /// Deletes a value.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn delete(&self, key: &str) -> Result<(), Error> {
        let request =
            DeleteTaskStateStore { ti_id: self.0.ti_id().into(), key: key.into(), ..Default::default() };
        self.0.client.request(&request).map(drop)
    }

    /// Deletes all values.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn clear(&self) -> Result<(), Error> {
        self.0
            .client
            .request(&ClearTaskStateStore { ti_id: self.0.ti_id().into(), ..Default::default() })
            .map(drop)
    }
}

/// Decodes the reply of a state store.
pub(crate) fn decode_stored_value<T: DeserializeOwned>(
    key: &str,
    reply: Result<Frame, Error>,
) -> Result<Option<T>, Error> {
    let value = optional(reply)?.map(|reply| from_bytes(reply.payload(), Mode::Typed));
    value.transpose().map_err(|error| error.add_subject(format_args!("state {key:?}")))
}
