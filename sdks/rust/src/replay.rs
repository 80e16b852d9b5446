use std::collections::BTreeMap;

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

/// Which changes of a question are accepted.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Comparison {
    pub(crate) strict: Option<bool>,
    /// Treats a changed subject like a changed body.
    pub(crate) allows_rewording: bool,
}

/// The answers that this try has received, and how many of them have been replayed.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    answers: Vec<Value>,
    used: usize,
    /// The digest that each replayed question has had in this process.
    shown_digests: Vec<String>,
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
        Replay { answers, ..Default::default() }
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
        match self.report_unread_answers(may_fail) {
            Some(reason) => Err(TaskError::fail_without_retry(reason)),
            None => Ok(()),
        }
    }

    /// Logs the unread answers, and returns why the task must fail, if it must.
    fn report_unread_answers(&self, may_fail: bool) -> Option<String> {
        for (index, answer) in self.answers.iter().enumerate().skip(self.used) {
            let text = format!(
                "Question {} ({:?}) is no longer asked, so its answer [{}] was not read. {REMEDY} {ORDER_REMEDY}",
                index + 1,
                get_subject(answer),
                list_chosen_options(answer).join(", ")
            );
            if may_fail && is_strict(answer) {
                return Some(text);
            }
            tracing::warn!("{text}");
        }
        None
    }

    /// Fails if a question has moved, or if a strict one has changed.
    fn check_failure(&self) -> TaskResult<()> {
        match &self.failure {
            Some(reason) => Err(TaskError::fail_without_retry(reason)),
            None => Ok(()),
        }
    }

    /// Returns the event of the next answer, or `None` if the question is new.
    pub(crate) fn next(
        &mut self,
        question: &CreateHITLDetailPayload,
        comparison: Comparison,
    ) -> TaskResult<Option<Value>> {
        self.check_failure()?;
        if let Some(suspension) = &self.suspension {
            return Err(TaskError::Park(suspension.clone()));
        }
        let index = self.used;
        let Some(answer) = self.answers.get(index) else { return Ok(None) };
        let earlier_subject = get_subject(answer);
        if earlier_subject != question.subject && !comparison.allows_rewording {
            // A retry would not know the strict answer.
            if self.answers[index..].iter().any(is_strict) {
                self.failure = self.report_unread_answers(true);
                self.check_failure()?;
            }
            return Err(TaskError::message(format!(
                "question {} changed from {earlier_subject:?} to {:?}: a task must ask the same questions in \
                 the same order each time it runs. {ORDER_REMEDY} {REMEDY}",
                index + 1,
                question.subject
            )));
        }
        let event = answer.get("event").cloned().unwrap_or_default();
        self.used += 1;
        self.shown_digests.push(compute_digest(question));
        self.check_content(index, question, comparison.strict)?;
        Ok(Some(event))
    }

    fn check_content(
        &mut self,
        index: usize,
        question: &CreateHITLDetailPayload,
        strict: Option<bool>,
    ) -> TaskResult<()> {
        let answer = &self.answers[index];
        let content = describe_content(question);
        let has_same_digest = |other: &Value| get_content_field(other, "digest") == content.get("digest");
        if get_content_field(answer, "digest").is_none() || has_same_digest(answer) {
            return Ok(());
        }
        let heading =
            format!("Question {} ({:?}) changed after it was asked", index + 1, get_subject(answer));
        let has_moved_from = |other_index: &usize| {
            let is_repeated = strict == Some(false) && self.are_twins(index, *other_index);
            has_same_digest(&self.answers[*other_index]) && !is_repeated
        };
        if let Some(other_index) = (0..self.answers.len()).find(has_moved_from) {
            self.failure = Some(format!(
                "{heading}: it now equals question {}, which would get the wrong answer. {REMEDY}",
                other_index + 1
            ));
            return self.check_failure();
        }
        let change = describe_change(answer, &question.subject, &content);
        if strict == Some(true) {
            self.failure = Some(format!("{heading}: {change}. {REMEDY}"));
            return self.check_failure();
        }
        if strict.is_none() && answer.get("reported").is_none() {
            tracing::warn!(
                "{heading}: {change}. Its answer still applies. {REMEDY} Set strict(true) to fail instead, or \
                 strict(false) if the change is harmless."
            );
            if let Value::Map(entries) = &mut self.answers[index] {
                entries.push(("reported".into(), Value::Bool(true)));
            }
        }
        Ok(())
    }

    /// Returns whether two questions showed the same when the later one was asked, as in a loop.
    fn are_twins(&self, first_index: usize, second_index: usize) -> bool {
        let later_answer = &self.answers[first_index.max(second_index)];
        let twins = get_content_field(later_answer, "twins").and_then(Value::as_array).unwrap_or_default();
        twins.contains(&to_position(first_index.min(second_index)))
    }

    /// Returns the record of what a new question shows, with the replayed questions that show the same.
    fn describe_new_content(&self, question: &CreateHITLDetailPayload, comparison: Comparison) -> Value {
        let digest = compute_digest(question);
        let shown = self.shown_digests.iter().enumerate();
        let twins: Vec<Value> =
            shown.filter(|(_, other)| **other == digest).map(|(index, _)| to_position(index)).collect();
        let mut content = describe_content(question);
        if let (Value::Map(entries), false) = (&mut content, twins.is_empty()) {
            entries.push(("twins".into(), Value::Array(twins)));
        }
        if let (Value::Map(entries), Some(true)) = (&mut content, comparison.strict) {
            entries.push(("strict".into(), Value::Bool(true)));
        }
        content
    }

    /// Returns the `next_kwargs` for a new question.
    ///
    /// `resumed` is the name and arguments of the resume function that is asking, if any.
    pub(crate) fn next_kwargs(
        &self,
        question: &CreateHITLDetailPayload,
        comparison: Comparison,
        resumed: Option<(&str, &Value)>,
    ) -> BTreeMap<String, Value> {
        let answers = Value::Array(self.answers.clone());
        let mut next_kwargs = BTreeMap::from([
            (ANSWERS.to_owned(), answers),
            (SUBJECT.into(), question.subject.as_str().into()),
            (CONTENT.into(), self.describe_new_content(question, comparison)),
        ]);
        if let Some((name, kwargs)) = resumed.filter(|(name, _)| *name != ASK_METHOD) {
            next_kwargs.insert(RESUME.into(), [("name", name.into()), ("kwargs", kwargs.clone())].into());
        }
        next_kwargs
    }
}

/// Questions are numbered from 1.
fn to_position(index: usize) -> Value {
    Value::from(i64::try_from(index + 1).unwrap_or(i64::MAX))
}

/// Returns the record of what a question shows.
fn describe_content(question: &CreateHITLDetailPayload) -> Value {
    let options = question.options.iter().map(|option| Value::from(option.as_str())).collect();
    [("digest", compute_digest(question).into()), ("options", Value::Array(options))].into()
}

/// Returns the same digest as the other SDKs.
fn compute_digest(question: &CreateHITLDetailPayload) -> String {
    let options = question.options.iter().map(String::as_str);
    let texts = [question.subject.as_str(), question.body.as_deref().unwrap_or_default()];
    let mut hasher = Sha256::new();
    for part in texts.into_iter().chain(options) {
        hasher.update(format!("{}:{part}", part.len()));
    }
    format!("v1:{:x}", hasher.finalize())
}

/// Returns `None` for an answer that an earlier release recorded.
fn get_content_field<'a>(answer: &'a Value, name: &str) -> Option<&'a Value> {
    answer.get("content")?.get(name)
}

fn list_chosen_options(answer: &Value) -> Vec<&str> {
    let options = answer.get("event").and_then(|event| event.get("chosen_options"));
    options.and_then(Value::as_array).unwrap_or_default().iter().filter_map(Value::as_str).collect()
}

fn is_strict(answer: &Value) -> bool {
    get_content_field(answer, "strict") == Some(&Value::Bool(true))
}

fn get_subject(answer: &Value) -> &str {
    answer.get("subject").and_then(Value::as_str).unwrap_or_default()
}

fn describe_change(answer: &Value, subject: &str, content: &Value) -> &'static str {
    if get_subject(answer) != subject {
        "its subject differs"
    } else if get_content_field(answer, "options") != content.get("options") {
        "its options differ"
    } else {
        "its body differs"
    }
}

/// Returns the name and arguments of the function to resume. After an answer, this is the function that
/// asked.
pub(crate) fn resumed<'a>(name: &'a str, kwargs: &'a Value) -> Option<(&'a str, &'a Value)> {
    match kwargs.get(RESUME).filter(|_| name == ASK_METHOD) {
        Some(asker) => Some((asker.get("name")?.as_str()?, asker.get("kwargs").unwrap_or(&Value::Nil))),
        None => Some((name, kwargs)),
    }
}
