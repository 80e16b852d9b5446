use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::context::Context;
use crate::error::Error;
use crate::form;
use crate::messages::{AwaitInputTask, CreateHITLDetailPayload, HITLUser};
use crate::outcome::{HumanTimeout, Park, Parked, TaskError, TaskResult};
use crate::replay::{ASK_METHOD, Call, Comparison};
use crate::time;
use crate::value::Value;

/// A human-in-the-loop request.
#[derive(Debug, Clone, Default)]
pub struct Question {
    detail: CreateHITLDetailPayload,
    timeout: Option<Duration>,
    comparison: Comparison,
    /// The initial values of the form, with their Python types.
    initial_values: BTreeMap<String, Value>,
    problem: Option<Error>,
}

impl Question {
    /// Creates a request with a subject and the single option `OK`.
    pub fn new(subject: impl Into<String>) -> Question {
        let detail = CreateHITLDetailPayload {
            subject: subject.into(),
            options: vec!["OK".into()],
            multiple: Some(false),
            params: Some(BTreeMap::new()),
            assigned_users: Some(Vec::new()),
            ..Default::default()
        };
        Question { detail, ..Default::default() }
    }

    /// Sets the options.
    pub fn options<S: Into<String>>(mut self, options: impl IntoIterator<Item = S>) -> Question {
        self.detail.options = options.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the Markdown text that is shown below the subject.
    pub fn body(mut self, body: impl Into<String>) -> Question {
        self.detail.body = Some(body.into());
        self
    }

    /// Sets the options that are chosen if the request times out.
    pub fn defaults<S: Into<String>>(mut self, defaults: impl IntoIterator<Item = S>) -> Question {
        self.detail.defaults = Some(defaults.into_iter().map(Into::into).collect());
        self
    }

    /// Allows the user to choose more than one option.
    pub fn multiple(mut self) -> Question {
        self.detail.multiple = Some(true);
        self
    }

    /// Adds a form field with an initial value.
    pub fn field(self, name: impl Into<String>, value: &impl Serialize) -> Question {
        self.form(name, Field::new().value(value))
    }

    /// Adds a form field with a schema or description.
    pub fn form(mut self, name: impl Into<String>, field: Field) -> Question {
        match field.built {
            Ok([value, description, schema]) => {
                let name = name.into();
                self.initial_values.insert(name.clone(), value.clone());
                let (value, schema) = form::describe_field(value, schema);
                let field = [("value", value), ("description", description), ("schema", schema)];
                self.detail.params.get_or_insert_with(BTreeMap::new).insert(name, field.into());
            }
            Err(error) => self.problem = Some(error),
        }
        self
    }

    /// Adds an assignee. If a request has assignees, only they can answer.
    pub fn assigned_to(mut self, id: impl Into<String>, name: impl Into<String>) -> Question {
        let user = HITLUser { id: id.into(), name: name.into(), ..Default::default() };
        self.detail.assigned_users.get_or_insert_with(Vec::new).push(user);
        self
    }

    /// Sets how long the request waits for an answer.
    pub fn timeout(mut self, timeout: Duration) -> Question {
        self.timeout = Some(timeout);
        self
    }

    /// Sets whether an answer applies only to the body, options and initial values that were shown, which is
    /// the default.
    ///
    /// If those of the question just answered differ when the function runs again, it is asked once more. A
    /// second change, or a change of an earlier question, fails the task. Pass `false` for a question with a
    /// timestamp or a live count.
    pub fn strict(mut self, strict: bool) -> Question {
        self.comparison.allows_changes = !strict;
        self
    }

    pub(crate) fn mark_as_only_question(mut self) -> Question {
        self.comparison.is_only_question = true;
        self
    }

    fn check_options(&self) -> TaskResult<()> {
        let options = &self.detail.options;
        let multiple = self.detail.multiple == Some(true);
        if options.is_empty() || options.iter().collect::<BTreeSet<_>>().len() < options.len() {
            return Err(TaskError::message(format!("options must be non-empty and unique, got {options:?}")));
        }
        let defaults = self.detail.defaults.as_deref().unwrap_or_default();
        if defaults.iter().any(|option| !options.contains(option)) || (defaults.len() > 1 && !multiple) {
            return Err(TaskError::message(format!(
                "the defaults {defaults:?} are not a valid choice from {options:?} with multiple={multiple}"
            )));
        }
        Ok(())
    }
}

/// A field of a question's form.
#[derive(Debug, Clone)]
pub struct Field {
    built: Result<[Value; 3], Error>,
}

impl Default for Field {
    fn default() -> Self {
        Self::new()
    }
}

impl Field {
    /// Creates an empty field that accepts any value.
    pub fn new() -> Field {
        Field { built: Ok([Value::Nil, Value::Nil, Value::Map(Vec::new())]) }
    }

    /// Sets the initial value.
    pub fn value(self, value: &impl Serialize) -> Field {
        self.set(0, Value::from_json(value))
    }

    /// Sets the field's Markdown description.
    pub fn description(self, description: impl Into<String>) -> Field {
        self.set(1, Ok(Value::Str(description.into())))
    }

    /// Sets the JSON schema that the value must satisfy.
    pub fn schema(self, schema: &impl Serialize) -> Field {
        self.set(2, Value::from_json(schema))
    }

    fn set(mut self, part: usize, value: Result<Value, Error>) -> Field {
        match (&mut self.built, value) {
            (Ok(parts), Ok(value)) => parts[part] = value,
            (Ok(_), Err(error)) => self.built = Err(error),
            (Err(_), _) => {}
        }
        self
    }
}

/// The user's response, or the defaults if the request timed out.
#[derive(Debug, Clone, PartialEq)]
pub struct Answer {
    /// The chosen options.
    pub chosen_options: Vec<String>,
    /// The form's fields.
    pub params_input: Value,
    /// The time of the response, or `None` after a timeout.
    pub responded_at: Option<SystemTime>,
    /// The ID and name of the user who answered.
    pub responded_by: Option<(String, String)>,
    /// Whether the request timed out and the defaults were used.
    pub timedout: bool,
}

impl Answer {
    /// Returns the first chosen option, or an empty string if there is none.
    pub fn choice(&self) -> &str {
        self.chosen_options.first().map_or("", String::as_str)
    }

    /// Returns the value of a form field.
    ///
    /// # Errors
    /// Returns [`Error::Mismatch`] if the field is missing or has another type.
    pub fn field<T: DeserializeOwned>(&self, name: &str) -> Result<T, Error> {
        let value = self.params_input.get(name).cloned().unwrap_or_default();
        value.into_type().map_err(|error| error.add_subject(format_args!("form field {name:?}")))
    }

    fn from_event(event: &Value) -> Result<Answer, Error> {
        let user = event.get("responded_by_user");
        let part = |key| user.and_then(|u| u.get(key)).and_then(Value::as_str).map(str::to_owned);
        Ok(Answer {
            chosen_options: event.get("chosen_options").cloned().unwrap_or_default().into_type()?,
            params_input: event.get("params_input").cloned().unwrap_or_default(),
            responded_at: event.get("responded_at").and_then(|moment| moment.clone().revived().as_moment()),
            responded_by: part("id").zip(part("name")),
            timedout: event.get("timedout") == Some(&Value::Bool(true)),
        })
    }
}

impl Context {
    /// Requests input from a user and returns the answer.
    ///
    /// The process exits while the request is pending. After the answer, the function runs again from the
    /// start in a new process, and this call returns the answer. Code before the call must therefore be cheap
    /// and safe to repeat. A resume function runs again with the same event. Concurrent calls are asked in
    /// turn, and must come in the same order each time.
    ///
    /// The Dag does not declare the question, so a user gets past it by marking a later task as successful, or
    /// this one before it asks. For an approval in a native Dag, use [`Dag::approval`](crate::Dag::approval)
    /// or one of its variants.
    ///
    /// ```
    /// # use airflow_handoff_sdk::{Context, Question, TaskResult};
    /// fn choose(ctx: &Context) -> TaskResult<String> {
    ///     let answer = ctx.ask_human(Question::new("Which region?").options(["eu", "us"]))?;
    ///     Ok(answer.choice().to_owned())
    /// }
    /// ```
    ///
    /// # Errors
    /// Propagate every error with `?`, because the first call suspends the task by returning one. If a
    /// request without defaults times out, [`TaskError::Error`] contains a [`HumanTimeout`], which fails the
    /// task without retries unless the retry policy decides otherwise. Empty or duplicate options and invalid
    /// defaults are reported before the request is created.
    pub fn ask_human(&self, question: Question) -> TaskResult<Answer> {
        let mut question = question;
        if let Some(problem) = question.problem {
            return Err(problem.into());
        }
        let mut call = Call::new(&question.detail, question.comparison);
        let mut replay = self.replay();
        if let Some(event) = replay.next(&mut question.detail, &mut call)? {
            if let Some(error) = event.get("error").and_then(Value::as_str) {
                let timeout = HumanTimeout { subject: question.detail.subject, reason: error.to_owned() };
                return Err(timeout.into());
            }
            let mut answer = Answer::from_event(&event)?;
            if let Value::Map(entries) = &mut answer.params_input {
                for (name, value) in entries {
                    if let Some(initial) = name.as_str().and_then(|name| question.initial_values.get(name)) {
                        *value = form::restore_type(initial, std::mem::take(value));
                    }
                }
            }
            let (subject, user) =
                (question.detail.subject, answer.responded_by.as_ref().map(|(_, name)| name));
            tracing::info!(subject, options = ?answer.chosen_options, user, "Received an answer.");
            return Ok(answer);
        }
        question.check_options()?;
        let next_kwargs = replay.next_kwargs(call, self.resumed())?;
        self.client().request(&CreateHITLDetailPayload { ti_id: self.ti_id().into(), ..question.detail })?;
        let suspension = Parked(Box::new(Park::Await(AwaitInputTask {
            next_method: ASK_METHOD.into(),
            next_kwargs: Some(next_kwargs),
            timeout: question.timeout.map(time::iso_duration),
            ..Default::default()
        })));
        replay.suspension = Some(suspension.clone());
        Err(TaskError::Park(suspension))
    }
}
