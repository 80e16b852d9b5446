//! JSON in variables and in the extra field of connections.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::context::{Context, optional};
use crate::error::Error;
use crate::messages::ConnectionResult;
use crate::value::Value;

fn parse<T: DeserializeOwned>(what: &str, text: &str) -> Result<T, Error> {
    serde_json::from_str(text).map_err(|error| Error::Mismatch(format!("{what}: {error}")))
}

impl Context {
    /// Returns a variable that is parsed as JSON.
    ///
    /// # Errors
    /// Returns [`Error::Mismatch`] for invalid JSON or another type. Use [`Error::is_not_found`] to detect a
    /// missing variable.
    pub fn variable_json<T: DeserializeOwned>(&self, key: &str) -> Result<T, Error> {
        parse(key, &self.variable(key)?)
    }

    /// Returns a variable that is parsed as JSON, or `None` if it does not exist.
    ///
    /// # Errors
    /// Returns [`Error::Mismatch`] for invalid JSON or another type.
    pub fn variable_json_if_set<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Error> {
        optional(self.variable_json(key))
    }

    /// Sets a variable to the JSON form of a value.
    ///
    /// # Errors
    /// Returns [`Error::NotJson`] if the value is not JSON-compatible. See also [`set_variable`](Context::set_variable).
    pub fn set_variable_json(
        &self,
        key: &str,
        value: &(impl Serialize + ?Sized),
        description: Option<&str>,
    ) -> Result<(), Error> {
        self.set_variable(key, &Value::from_json(value)?.to_string(), description)
    }
}

impl ConnectionResult {
    /// Parses the extra field as JSON. An empty field is treated as an empty map.
    ///
    /// # Errors
    /// Returns [`Error::Mismatch`] for invalid JSON or another type.
    pub fn extra_json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        match self.extra.as_deref() {
            None | Some("") => Value::Map(Vec::new()).into_type(),
            Some(text) => parse("the extra field", text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn the_extra_field_is_read_as_json() {
        let of =
            |extra: Option<&str>| ConnectionResult { extra: extra.map(str::to_owned), ..Default::default() };
        let read = |extra| of(extra).extra_json::<BTreeMap<String, i64>>();
        assert_eq!(read(Some(r#"{"a": 1}"#)), Ok(BTreeMap::from([("a".to_owned(), 1)])));
        assert_eq!((read(None), read(Some(""))), (Ok(BTreeMap::new()), Ok(BTreeMap::new())));
        assert!(matches!(read(Some("{")), Err(Error::Mismatch(message)) if message.contains("extra")));
        assert_eq!(of(Some("[1.5, null]")).extra_json::<Value>().unwrap().to_string(), "[1.5,null]");
    }
}
