//! Conversions between [`TaskError`] and other error types.

use std::error::Error;
use std::fmt;

use crate::outcome::TaskError;

type Boxed = Box<dyn Error + Send + Sync>;

/// Carries a [`TaskError`] through another error type, so that skipping and deferring still work.
#[derive(Debug)]
struct Carrier(TaskError);

/// Exposes a [`Carrier`] as its source, because a boxed `anyhow::Error` cannot be downcast itself.
#[derive(Debug)]
struct Wrapper(Carrier);

impl fmt::Display for Carrier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Wrapper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Error for Carrier {}

impl Error for Wrapper {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match &self.0.0 {
            TaskError::Error(error) => Some(error.as_ref()),
            _ => Some(&self.0),
        }
    }
}

/// Iterates over an error and its sources.
pub(crate) fn chain(error: &Boxed) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(Some(error.as_ref() as &(dyn Error + 'static)), |&error| error.source())
}

impl TaskError {
    /// Converts to a boxed error. Returning that from a task has the same effect as returning `self`.
    pub fn boxed(self) -> Box<dyn Error + Send + Sync> {
        Box::new(Wrapper(Carrier(self)))
    }
}

impl From<TaskError> for anyhow::Error {
    fn from(error: TaskError) -> Self {
        anyhow::Error::new(Wrapper(Carrier(error)))
    }
}

impl<E: Into<Boxed>> From<E> for TaskError {
    fn from(error: E) -> Self {
        let error = error.into();
        let carried = chain(&error).find_map(|cause| cause.downcast_ref::<Carrier>());
        match carried.map(|carrier| &carrier.0) {
            Some(TaskError::Skip(reason)) => TaskError::skip(reason),
            Some(TaskError::Fail(reason)) => TaskError::fail_without_retry(reason),
            Some(TaskError::Retry { after, reason }) => {
                TaskError::Retry { after: *after, reason: reason.clone() }
            }
            Some(TaskError::Park(message)) => TaskError::Park(message.clone()),
            Some(TaskError::Error(_)) | None => TaskError::Error(error),
        }
    }
}
