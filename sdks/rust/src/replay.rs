use std::collections::BTreeMap;

use crate::outcome::{TaskError, TaskResult};
use crate::value::Value;

/// The `next_method` of a task that is awaiting input.
pub(crate) const ASK_METHOD: &str = "handoff_sdk.ask_human";
const ANSWERS: &str = "handoff_sdk_answers";
const SUBJECT: &str = "handoff_sdk_subject";
const RESUME: &str = "handoff_sdk_resume";

/// The answers that this try has received, and how many of them have been replayed.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    answers: Vec<Value>,
    used: usize,
}

impl Replay {
    pub(crate) fn new(next_method: Option<&str>, kwargs: &Value) -> Replay {
        if next_method != Some(ASK_METHOD) {
            return Replay::default();
        }
        let mut answers = kwargs.get(ANSWERS).and_then(Value::as_array).unwrap_or_default().to_vec();
        let part = |key: &str| kwargs.get(key).cloned().unwrap_or_default();
        answers.push([("subject", part(SUBJECT)), ("event", part("event"))].into());
        Replay { answers, used: 0 }
    }

    /// Returns the subject of the next answer to replay.
    pub(crate) fn answered_subject(&self) -> Option<String> {
        self.answers.get(self.used)?.get("subject")?.as_str().map(str::to_owned)
    }

    pub(crate) fn next(&mut self, subject: &str) -> TaskResult<Option<Value>> {
        let Some(answer) = self.answers.get(self.used) else { return Ok(None) };
        let earlier_subject = answer.get("subject").and_then(Value::as_str).unwrap_or_default();
        if earlier_subject != subject {
            return Err(TaskError::message(format!(
                "question {} changed from {earlier_subject:?} to {subject:?}: a task must ask the same \
                 questions in the same order each time it runs",
                self.used + 1
            )));
        }
        self.used += 1;
        Ok(Some(answer.get("event").cloned().unwrap_or_default()))
    }

    /// Returns the `next_kwargs` for a new question.
    ///
    /// `resumed` is the name and arguments of the resume function that is asking, if any.
    pub(crate) fn next_kwargs(
        &self,
        subject: String,
        resumed: Option<(&str, &Value)>,
    ) -> BTreeMap<String, Value> {
        let answers = Value::Array(self.answers.clone());
        let mut next_kwargs =
            BTreeMap::from([(ANSWERS.to_owned(), answers), (SUBJECT.into(), subject.into())]);
        if let Some((name, kwargs)) = resumed.filter(|(name, _)| *name != ASK_METHOD) {
            next_kwargs.insert(RESUME.into(), [("name", name.into()), ("kwargs", kwargs.clone())].into());
        }
        next_kwargs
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
