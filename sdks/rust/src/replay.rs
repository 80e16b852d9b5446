use std::collections::BTreeMap;

use base16ct::lower::encode_string as encode_hex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::messages::CreateHITLDetailPayload;
use crate::outcome::{Parked, TaskError, TaskResult};
use crate::value::Value;

/// The `next_method` of a task that is awaiting input.
pub(crate) const ASK_METHOD: &str = "handoff_sdk.ask_human";
const ANSWERS: &str = "handoff_sdk_answers";
const SUBJECT: &str = "handoff_sdk_subject";
const CONTENT: &str = "handoff_sdk_content";
const RESUME: &str = "handoff_sdk_resume";
const ORDER_REMEDY: &str = "If concurrent calls can change their order, ask before you start them.";
const REMEDY: &str =
    "Read data that can change only once, and keep it in the task state store (ctx.state()).";
const CLEAR_WARNING: &str =
    "Clearing the task asks every question again, and repeats the steps between them.";
const ANSWER_NOTICE: &str =
    "**Asked again. The question changed after the last answer, so that answer does not apply.**";
const TIMEOUT_NOTICE: &str = "**Asked again. The question changed before it timed out.**";

/// Which changes of a question are accepted.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Comparison {
    pub(crate) allows_changes: bool,
    /// Makes the subject content, instead of the question's name.
    pub(crate) is_only_question: bool,
}

/// The record of what a question shows. Earlier releases recorded only a part of it, or nothing.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Content {
    digest: String,
    options: Vec<String>,
    fields: Vec<String>,
    /// The digest of the form, with its initial values.
    values: String,
    assignees: Vec<String>,
    strict: bool,
    asked_again: bool,
    /// The earlier questions that showed the same when this one was asked, numbered from 1.
    twins: Vec<usize>,
}

/// A question as the running function asks it.
#[derive(Debug)]
pub(crate) struct Call {
    subject: String,
    content: Content,
    is_only_question: bool,
}

impl Call {
    pub(crate) fn new(question: &CreateHITLDetailPayload, comparison: Comparison) -> Call {
        let fields = question.params.iter().flatten();
        let values =
            fields.clone().map(|(name, field)| (Value::from(name.as_str()), sort_keys(field.clone())));
        let content = Content {
            digest: compute_digest(question),
            options: question.options.clone(),
            fields: fields.map(|(name, _)| name.clone()).collect(),
            values: encode_hex(&Sha256::digest(Value::Map(values.collect()).to_string())),
            assignees: question.assigned_users.iter().flatten().map(|user| user.id.clone()).collect(),
            strict: !comparison.allows_changes,
            ..Default::default()
        };
        Call { subject: question.subject.clone(), content, is_only_question: comparison.is_only_question }
    }
}

/// An answer that this try has received.
#[derive(Debug)]
struct Record {
    subject: String,
    content: Content,
    event: Value,
    /// Whether its question has one option, and is no longer asked.
    is_dropped: bool,
}

impl Record {
    fn parse(stored: &Value) -> Record {
        let part = |key: &str| stored.get(key).cloned().unwrap_or_default();
        Record {
            subject: part("subject").as_str().unwrap_or_default().to_owned(),
            content: part("content").into_type().unwrap_or_default(),
            event: part("event"),
            is_dropped: part("dropped") == Value::Bool(true),
        }
    }

    fn to_value(&self) -> TaskResult<Value> {
        Ok([
            ("subject", self.subject.as_str().into()),
            ("content", Value::from_json(&self.content)?),
            ("event", self.event.clone()),
            ("dropped", Value::Bool(self.is_dropped)),
        ]
        .into())
    }

    fn has_one_option(&self) -> bool {
        self.content.options.len() == 1
    }

    fn is_from_user(&self) -> bool {
        let has_error = self.event.get("error").is_some_and(|error| !error.is_nil());
        !has_error && self.event.get("timedout") != Some(&Value::Bool(true))
    }

    /// Returns whether the assignees have changed, so that the user who has answered may not be one.
    fn has_lost_assignment(&self, call: &Call) -> bool {
        let (before, now) = (&self.content.assignees, &call.content.assignees);
        if now.is_empty() || !self.is_from_user() || self.content.values.is_empty() {
            return false;
        }
        let user_id = self.event.get("responded_by_user").and_then(|user| user.get("id")?.as_str());
        let is_listed = now.iter().any(|id| Some(id.as_str()) == user_id);
        // A delegate is not listed.
        !is_listed && (before.is_empty() || before.iter().any(|id| !now.contains(id)))
    }

    fn list_chosen_options(&self) -> Vec<&str> {
        let options = self.event.get("chosen_options");
        options.and_then(Value::as_array).unwrap_or_default().iter().filter_map(Value::as_str).collect()
    }

    /// Returns `None` if a question is as recorded, as far as it is recorded.
    fn describe_change(&self, call: &Call) -> Option<String> {
        let (before, now) = (&self.content, &call.content);
        if self.subject != call.subject {
            Some(format!("its subject is now {:?}", call.subject))
        } else if before.digest.is_empty() {
            None
        } else if before.options != now.options {
            Some("its options differ".into())
        } else if before.digest != now.digest {
            Some("its body differs".into())
        } else if !before.values.is_empty() && before.values != now.values {
            Some("its form or its initial values differ".into())
        } else {
            None
        }
    }
}

/// The answers that this try has received, and how many of them have been replayed or passed over.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    answers: Vec<Record>,
    used: usize,
    /// What each replayed question has shown in this process, by index.
    shown: BTreeMap<usize, Content>,
    /// Set if a changed question must fail the task, even if the function continues.
    failure: Option<String>,
    /// Set once a question is open, because a second one would replace it.
    pub(crate) suspension: Option<Parked>,
}

impl Replay {
    pub(crate) fn new(next_method: Option<&str>, kwargs: &Value) -> Replay {
        if next_method != Some(ASK_METHOD) {
            return Replay::default();
        }
        let mut answers = kwargs.get(ANSWERS).and_then(Value::as_array).unwrap_or_default().to_vec();
        let part = |key: &str| kwargs.get(key).cloned().unwrap_or_default();
        answers
            .push([("subject", part(SUBJECT)), ("content", part(CONTENT)), ("event", part("event"))].into());
        Replay { answers: answers.iter().map(Record::parse).collect(), ..Default::default() }
    }

    /// Fails a function that has returned although a question has failed, is open or was not repeated.
    pub(crate) fn check_complete(&self) -> TaskResult<()> {
        if self.suspension.is_some() {
            return Err(TaskError::fail_without_retry(
                "The function returned while its question was open. Propagate the error of ask_human, also \
                 from a thread.",
            ));
        }
        self.check_failure()?;
        self.check_unread_answers(true)
    }

    /// Reports the answers that the function has not asked for again. A strict one may fail the task.
    pub(crate) fn check_unread_answers(&self, may_fail: bool) -> TaskResult<()> {
        for (index, answer) in self.list_unread().filter(|(_, answer)| !answer.has_one_option()) {
            let text = format!(
                "Question {} ({:?}) is no longer asked, so its answer [{}] was not read. {REMEDY} {ORDER_REMEDY}",
                index + 1,
                answer.subject,
                answer.list_chosen_options().join(", ")
            );
            if may_fail && answer.content.strict {
                return Err(TaskError::fail_without_retry(text));
            }
            tracing::warn!("{text}");
        }
        Ok(())
    }

    fn list_unread(&self) -> impl Iterator<Item = (usize, &Record)> {
        self.answers.iter().enumerate().skip(self.used).filter(|(_, answer)| !answer.is_dropped)
    }

    /// Fails if a question has changed and could not be asked again.
    fn check_failure(&self) -> TaskResult<()> {
        match &self.failure {
            Some(reason) => Err(TaskError::fail_without_retry(reason)),
            None => Ok(()),
        }
    }

    /// Returns the event of the next answer, or `None` if the question must be asked.
    ///
    /// If the question just answered has changed, this discards that answer, and prepares `question` and
    /// `call` to be asked again.
    pub(crate) fn next(
        &mut self,
        question: &mut CreateHITLDetailPayload,
        call: &mut Call,
    ) -> TaskResult<Option<Value>> {
        self.check_failure()?;
        if let Some(suspension) = &self.suspension {
            return Err(TaskError::Park(suspension.clone()));
        }
        let index = self.find_answer(call);
        for answer in &mut self.answers[self.used..index] {
            answer.is_dropped = true;
        }
        self.used = index;
        if index == self.answers.len() {
            return Ok(None);
        }
        if let Some(change) = self.find_refused_change(index, call) {
            self.discard_answer(question, call, &change)?;
            return Ok(None);
        }
        self.used += 1;
        self.shown.insert(index, call.content.clone());
        Ok(Some(self.answers[index].event.clone()))
    }

    /// Returns the index of a call's answer. Those before it have one option, and are no longer asked.
    fn find_answer(&self, call: &Call) -> usize {
        let (mut same_subject, mut reworded) = (None, None);
        let mut fallback = self.answers.len();
        for (index, answer) in self.list_unread() {
            if answer.subject == call.subject {
                if self.find_refused_change(index, call).is_none() {
                    return index;
                }
                same_subject.get_or_insert(index);
            } else if self.may_be_changed_latest(index, call) {
                reworded = Some(index);
            }
            if !answer.has_one_option() {
                fallback = index;
                break;
            }
        }
        same_subject.or(reworded).unwrap_or(fallback)
    }

    /// Returns whether a call can be a new version of the question just answered, which has this index.
    fn may_be_changed_latest(&self, index: usize, call: &Call) -> bool {
        let answer = &self.answers[index];
        let (before, now) = (&answer.content, &call.content);
        let drop_digits = |subject: &str| subject.replace(|char: char| char.is_ascii_digit(), "");
        // Steps such as "Fix the file" and "Upload the rates" all have the same option. And if another
        // question replaced one that was not approved, its approval would overrule that answer.
        let is_approved = answer.list_chosen_options() == ["Approve"];
        let may_be_reworded = (is_approved || call.is_only_question) && !answer.has_one_option();
        if !may_be_reworded && drop_digits(&answer.subject) != drop_digits(&call.subject) {
            return false;
        }
        let has_same_options = before.digest.is_empty() || before.options == now.options;
        let has_same_fields = before.values.is_empty() || before.fields == now.fields;
        let is_similar =
            answer.subject == call.subject || call.is_only_question || (has_same_options && has_same_fields);
        is_similar && index + 1 == self.answers.len()
    }

    /// Describes the change because of which an answer must not apply to a call.
    fn find_refused_change(&self, index: usize, call: &Call) -> Option<String> {
        let answer = &self.answers[index];
        let Some(change) = answer.describe_change(call) else {
            let is_refused = call.content.strict && answer.has_lost_assignment(call);
            return is_refused.then(|| "it has other assignees".into());
        };
        for (other_index, other) in self.answers.iter().enumerate() {
            let is_equal = !other.content.digest.is_empty() && other.describe_change(call).is_none();
            if is_equal && (call.content.strict || !self.are_twins(index, other_index)) {
                let position = other_index + 1;
                return Some(format!("it now equals question {position}, which would get the wrong answer"));
            }
        }
        let has_other_name = answer.subject != call.subject && !call.is_only_question;
        (call.content.strict || has_other_name).then_some(change)
    }

    /// Discards the next answer, or fails if its changed question cannot be asked again.
    fn discard_answer(
        &mut self,
        question: &mut CreateHITLDetailPayload,
        call: &mut Call,
        change: &str,
    ) -> TaskResult<()> {
        let answer = &self.answers[self.used];
        let heading = format!(
            "Question {} ({:?}) changed after it was asked: {change}.",
            self.used + 1,
            answer.subject
        );
        let remedy = format!("{REMEDY} Set strict(false) if only a count or a time changes. {ORDER_REMEDY}");
        if !self.may_be_changed_latest(self.used, call) {
            self.failure = Some(format!("{heading} {remedy} {CLEAR_WARNING}"));
        } else if answer.content.asked_again {
            self.failure =
                Some(format!("{heading} It has already been asked again. {remedy} {CLEAR_WARNING}"));
        }
        self.check_failure()?;
        tracing::warn!("{heading} Asking it again. {remedy}");
        call.content.asked_again = true;
        let mut notice = TIMEOUT_NOTICE;
        if answer.is_from_user() {
            notice = ANSWER_NOTICE;
            question.defaults = None; // A timeout must not overrule that user.
        }
        question.body = Some(match &question.body {
            Some(body) => format!("{notice}\n\n{body}"),
            None => notice.to_owned(),
        });
        self.answers.pop();
        Ok(())
    }

    /// Returns whether two questions showed the same when the later one was asked, as in a loop.
    fn are_twins(&self, first_index: usize, second_index: usize) -> bool {
        let later_answer = &self.answers[first_index.max(second_index)];
        later_answer.content.twins.contains(&(first_index.min(second_index) + 1))
    }

    /// Returns the `next_kwargs` for a new question.
    ///
    /// `resumed` is the name and arguments of the resume function that is asking, if any.
    pub(crate) fn next_kwargs(
        &self,
        call: Call,
        resumed: Option<(&str, &Value)>,
    ) -> TaskResult<BTreeMap<String, Value>> {
        let mut content = call.content;
        for (index, shown) in &self.shown {
            if shown.digest == content.digest && shown.values == content.values {
                content.twins.push(index + 1);
            }
        }
        let answers = self.answers.iter().map(Record::to_value).collect::<TaskResult<_>>()?;
        let mut next_kwargs = BTreeMap::from([
            (ANSWERS.to_owned(), Value::Array(answers)),
            (SUBJECT.into(), call.subject.into()),
            (CONTENT.into(), Value::from_json(&content)?),
        ]);
        if let Some((name, kwargs)) = resumed.filter(|(name, _)| *name != ASK_METHOD) {
            next_kwargs.insert(RESUME.into(), [("name", name.into()), ("kwargs", kwargs.clone())].into());
        }
        Ok(next_kwargs)
    }
}

/// Sorts the keys of all maps, because the order of a `HashMap` differs between processes.
fn sort_keys(value: Value) -> Value {
    match value {
        Value::Array(items) => Value::Array(items.into_iter().map(sort_keys).collect()),
        Value::Map(entries) => {
            let mut sorted: Vec<_> = entries.into_iter().map(|(key, item)| (key, sort_keys(item))).collect();
            sorted.sort_by_cached_key(|(key, _)| key.to_string());
            Value::Map(sorted)
        }
        other => other,
    }
}

/// Returns the same digest as the other SDKs.
fn compute_digest(question: &CreateHITLDetailPayload) -> String {
    let options = question.options.iter().map(String::as_str);
    let texts = [question.subject.as_str(), question.body.as_deref().unwrap_or_default()];
    let mut hasher = Sha256::new();
    for part in texts.into_iter().chain(options) {
        hasher.update(format!("{}:{part}", part.len()));
    }
    format!("v1:{}", encode_hex(&hasher.finalize()))
}

/// Returns the name and arguments of the function to resume. After an answer, this is the function that
/// asked.
pub(crate) fn resumed<'a>(name: &'a str, kwargs: &'a Value) -> Option<(&'a str, &'a Value)> {
    match kwargs.get(RESUME).filter(|_| name == ASK_METHOD) {
        Some(asker) => Some((asker.get("name")?.as_str()?, asker.get("kwargs").unwrap_or(&Value::Nil))),
        None => Some((name, kwargs)),
    }
}
