//! Descriptions of approvals that Handoff's `ApprovalOperator` runs.

use std::time::Duration;

use serde_json::{Value as Json, json};

/// The arguments of an approval for [`Dag::approval_with`](crate::Dag::approval_with).
///
/// Airflow shows an invalid policy as an import error.
#[derive(Debug, Clone)]
pub struct ApprovalPolicy(pub(crate) Json);

/// A notifier that sends a request to its assignees.
#[derive(Debug, Clone)]
pub struct Notifier(Json);

/// Adds approvers to a request that is still pending.
#[derive(Debug, Clone)]
pub struct EscalationStep(Json);

fn append(list: &mut Json, item: Json) {
    match list {
        Json::Array(items) => items.push(item),
        _ => *list = json!([item]),
    }
}

fn strings(values: impl IntoIterator<Item = impl Into<String>>) -> Json {
    values.into_iter().map(Into::<String>::into).collect()
}

impl ApprovalPolicy {
    /// Creates a policy. The subject is a Jinja template.
    pub fn new(subject: impl Into<String>) -> Self {
        ApprovalPolicy(json!({"subject": subject.into()}))
    }

    /// Sets any argument of the operator, such as `on_timeout`. Durations are in seconds.
    pub fn option(mut self, name: &str, value: impl Into<Json>) -> Self {
        self.0[name] = value.into();
        self
    }

    /// Sets the body, which is a Jinja template for Markdown.
    pub fn body(self, body: impl Into<String>) -> Self {
        self.option("body", body.into())
    }

    /// Sets the users who can answer.
    pub fn assigned_users(self, users: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.option("assigned_users", strings(users))
    }

    /// Sets how many distinct users must approve.
    pub fn required_approvals(self, count: u32) -> Self {
        self.option("required_approvals", count)
    }

    /// Sets how many users must reject.
    pub fn required_rejections(self, count: u32) -> Self {
        self.option("required_rejections", count)
    }

    /// Sets whether the user who triggered the run can answer.
    pub fn allow_self_approval(self, allow: bool) -> Self {
        self.option("allow_self_approval", allow)
    }

    /// Sets whether notifications contain links that work without a login.
    pub fn signed_links(self, enabled: bool) -> Self {
        self.option("signed_links", enabled)
    }

    /// Adds a form field, as a JSON schema with an optional `default` and `description`.
    pub fn param(mut self, name: &str, schema: Json) -> Self {
        self.0["params"][name] = match schema.get("default") {
            Some(default) => {
                let (text, mut schema) = crate::form::describe_json_field(default, &schema);
                schema["default"] = text;
                schema
            }
            None => schema,
        };
        self
    }

    /// Sets how long the request waits for a decision.
    pub fn response_timeout(self, timeout: Duration) -> Self {
        self.option("response_timeout", timeout.as_secs_f64())
    }

    /// Sets the delay before the first reminder.
    pub fn remind_after(self, delay: Duration) -> Self {
        self.option("remind_after", delay.as_secs_f64())
    }

    /// Sets the interval between further reminders.
    pub fn remind_every(self, interval: Duration) -> Self {
        self.option("remind_every", interval.as_secs_f64())
    }

    /// Adds an escalation step.
    pub fn escalation(mut self, step: EscalationStep) -> Self {
        append(&mut self.0["escalation"], step.0);
        self
    }

    /// Adds a notifier.
    pub fn notifier(mut self, notifier: Notifier) -> Self {
        append(&mut self.0["notifiers"], notifier.0);
        self
    }
}

impl Notifier {
    /// Creates a notifier of the type `email`, `slack`, `webhook` or `apprise`.
    pub fn new(kind: &str) -> Self {
        Notifier(json!({"type": kind}))
    }

    /// Sets an argument of the notifier, such as `smtp_conn_id`.
    pub fn option(mut self, name: &str, value: impl Into<Json>) -> Self {
        self.0[name] = value.into();
        self
    }
}

impl From<Notifier> for Json {
    fn from(notifier: Notifier) -> Json {
        notifier.0
    }
}

impl EscalationStep {
    /// Creates a step that applies this long after the request was created.
    pub fn after(delay: Duration) -> Self {
        EscalationStep(json!({"after": delay.as_secs_f64()}))
    }

    /// Sets the additional users who can answer.
    pub fn users(mut self, users: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.0["users"] = strings(users);
        self
    }

    /// Prevents the previous assignees from answering.
    pub fn exclusive(mut self) -> Self {
        self.0["exclusive"] = true.into();
        self
    }

    /// Adds a notifier. By default, the step uses the request's notifiers.
    pub fn notifier(mut self, notifier: Notifier) -> Self {
        append(&mut self.0["notifiers"], notifier.0);
        self
    }
}
