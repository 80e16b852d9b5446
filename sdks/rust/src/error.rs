use std::fmt;

use crate::value::Value;

/// An error in a request to the supervisor, or in the conversion of a value.
#[derive(Debug, Clone, PartialEq)]
pub enum Error {
    /// The supervisor returned an error response.
    Refused {
        /// The type of the request.
        request: &'static str,
        /// Airflow's error code, such as `VARIABLE_NOT_FOUND`.
        code: String,
        /// The details from Airflow.
        detail: Value,
    },
    /// The supervisor closed the connection.
    Lost(String),
    /// The data violates the wire protocol.
    Wire(String),
    /// The value is not JSON-compatible, so Airflow would not accept it.
    NotJson(String),
    /// The requested Rust type cannot hold the value.
    Mismatch(String),
}

impl Error {
    /// Returns whether the requested object does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Error::Refused { code, .. } if code.ends_with("_NOT_FOUND"))
    }

    /// Adds the name of the value to a conversion error.
    pub(crate) fn add_subject(self, subject: fmt::Arguments<'_>) -> Error {
        match self {
            Error::NotJson(message) => Error::NotJson(format!("{subject}: {message}")),
            Error::Mismatch(message) => Error::Mismatch(format!("{subject}: {message}")),
            other => other,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Refused { request, code, detail } => write!(f, "{request} failed: {code} {detail}"),
            Error::Lost(reason) => write!(f, "lost the connection to the supervisor: {reason}"),
            Error::Wire(message) => write!(f, "protocol error: {message}"),
            Error::NotJson(message) => write!(f, "the value is not JSON-compatible: {message}"),
            Error::Mismatch(message) => write!(f, "type mismatch: {message}"),
        }
    }
}

impl std::error::Error for Error {}
