use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use serde::Serialize;

use crate::error::Error;
use crate::messages::{AwaitInputTask, DeferTask, RescheduleTask};
use crate::python::DateTime;
use crate::time;
use crate::value::Value;
use crate::when::encode_for_trigger;

/// The result of a task function.
pub type TaskResult<T> = Result<T, TaskError>;

/// Any outcome of a task other than success.
///
/// `?` converts other errors, including `anyhow::Error` and boxed errors. Airflow then retries the task if it
/// has retries left.
///
/// ```
/// # use airflow_handoff_sdk::testing::TestContext;
/// # use airflow_handoff_sdk::{Context, TaskError, TaskResult};
/// fn limit(ctx: &Context) -> TaskResult<u32> {
///     let text = ctx.variable_if_set("limit")?.ok_or(TaskError::skip("no limit is set"))?;
///     match text.parse()? {
///         0 => Err(TaskError::fail_without_retry("the limit must be positive")),
///         limit => Ok(limit),
///     }
/// }
///
/// let with = |text| limit(&TestContext::new().variable("limit", text).build());
/// assert!(matches!(with("0"), Err(TaskError::Fail(_))));
/// assert!(matches!(with("many"), Err(TaskError::Error(_))));
/// assert!(matches!(limit(&TestContext::new().build()), Err(TaskError::Skip(_))));
/// ```
#[derive(Debug)]
pub enum TaskError {
    /// The task is skipped.
    Skip(String),
    /// The task fails without retries.
    Fail(String),
    /// The task is retried if it has retries left.
    Retry {
        /// The delay. Defaults to the task's `retry_delay`.
        after: Option<Duration>,
        /// Shown in Airflow.
        reason: String,
    },
    /// The function failed.
    Error(Box<dyn std::error::Error + Send + Sync>),
    /// The task is suspended. Created by [`Context`](crate::Context); see [`TaskError::is_suspended`].
    Park(Parked),
}

impl TaskError {
    /// Skips the task.
    pub fn skip(reason: impl Into<String>) -> TaskError {
        TaskError::Skip(reason.into())
    }

    /// Fails the task, even if it has retries left.
    pub fn fail_without_retry(reason: impl Into<String>) -> TaskError {
        TaskError::Fail(reason.into())
    }

    /// Retries the task after its `retry_delay`.
    pub fn retry(reason: impl Into<String>) -> TaskError {
        TaskError::Retry { after: None, reason: reason.into() }
    }

    /// Retries the task after a custom delay.
    pub fn retry_after(after: Duration, reason: impl Into<String>) -> TaskError {
        TaskError::Retry { after: Some(after), reason: reason.into() }
    }

    /// Fails this try with a message, like any other error. Airflow retries the task if it has retries left.
    pub fn message(text: impl Into<String>) -> TaskError {
        TaskError::Error(text.into().into())
    }

    /// Returns whether this error defers or reschedules the task, or makes it await input.
    pub fn is_suspended(&self) -> bool {
        matches!(self, TaskError::Park(_))
    }
}

impl fmt::Display for TaskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TaskError::Skip(reason) | TaskError::Fail(reason) | TaskError::Retry { reason, .. } => {
                f.write_str(reason)
            }
            TaskError::Error(error) => write!(f, "{error}"),
            TaskError::Park(_) => f.write_str("the task is suspended"),
        }
    }
}

/// A request without defaults timed out. Contained in [`TaskError::Error`].
#[derive(Debug, Clone, PartialEq)]
pub struct HumanTimeout {
    /// The subject of the request.
    pub subject: String,
    /// Airflow's error message.
    pub reason: String,
}

impl fmt::Display for HumanTimeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.subject, self.reason)
    }
}

impl std::error::Error for HumanTimeout {}

/// The trigger of a deferred task failed or timed out. Contained in [`TaskError::Error`].
#[derive(Debug, Clone, PartialEq)]
pub struct TriggerFailed(pub String);

impl fmt::Display for TriggerFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the trigger failed: {}", self.0)
    }
}

impl std::error::Error for TriggerFailed {}

/// A message that suspends the task and lets its process exit.
#[derive(Debug, Clone, PartialEq)]
pub struct Parked(pub(crate) Box<Park>);

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Park {
    Defer(DeferTask),
    Await(AwaitInputTask),
    Reschedule(RescheduleTask),
}

/// The decision of a retry policy.
#[derive(Debug, Clone, PartialEq)]
pub enum Decision {
    /// Retry the task if it has retries left.
    Retry {
        /// The delay. Defaults to the task's `retry_delay`.
        after: Option<Duration>,
        /// Shown in Airflow.
        reason: String,
    },
    /// Fail the task without retries.
    Fail(String),
    /// Use Airflow's default behavior.
    Default,
}

/// Describes the trigger that a task waits for, and how the task resumes.
#[derive(Debug, Clone)]
pub struct Defer {
    message: DeferTask,
    problem: Option<Error>,
}

impl Defer {
    /// Waits for a trigger and resumes in the function that is registered as `resume`.
    ///
    /// `trigger` is the dotted path of a class that Airflow's triggerer can import.
    pub fn new(trigger: impl Into<String>, resume: impl Into<String>) -> Defer {
        let empty = Value::Map(Vec::new());
        let message = DeferTask {
            classpath: trigger.into(),
            next_method: resume.into(),
            trigger_kwargs: Some(empty),
            next_kwargs: Some(Default::default()),
            ..Default::default()
        };
        Defer { message, problem: None }
    }

    /// Waits until a given time, using the standard provider's trigger.
    pub fn until(moment: SystemTime, resume: impl Into<String>) -> Defer {
        let trigger = "airflow.providers.standard.triggers.temporal.DateTimeTrigger";
        Defer::new(trigger, resume).trigger_kwargs(&BTreeMap::from([("moment", DateTime(moment.into()))]))
    }

    /// Waits for a duration, using the standard provider's trigger.
    pub fn for_duration(wait: Duration, resume: impl Into<String>) -> Defer {
        Defer::until(SystemTime::now() + wait, resume)
    }

    /// Sets the trigger's arguments from a map or struct. Use [`DateTime`] for timestamps and
    /// [`TimeDelta`](crate::python::TimeDelta) for durations.
    pub fn trigger_kwargs(mut self, kwargs: &impl Serialize) -> Defer {
        match Value::from_json(kwargs) {
            Ok(value) => self.message.trigger_kwargs = Some(encode_for_trigger(value)),
            Err(error) => self.problem = Some(error),
        }
        self
    }

    /// Sets the arguments that the resume function receives in addition to `event`, from a map or struct.
    pub fn kwargs(mut self, kwargs: &impl Serialize) -> Defer {
        match Value::from_json(kwargs).and_then(Value::into_type) {
            Ok(map) => self.message.next_kwargs = Some(map),
            Err(error) => self.problem = Some(error),
        }
        self
    }

    /// Sets the trigger's timeout.
    pub fn timeout(mut self, timeout: Duration) -> Defer {
        self.message.trigger_timeout = Some(time::iso_duration(timeout));
        self
    }

    pub(crate) fn into_error(self) -> TaskError {
        match self.problem {
            Some(error) => error.into(),
            None => TaskError::Park(Parked(Box::new(Park::Defer(self.message)))),
        }
    }
}
