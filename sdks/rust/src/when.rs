use std::time::{Duration, SystemTime};

use crate::python::DateTime;
use crate::time;
use crate::value::Value;

/// An absolute or relative time. Create one from a `Duration`, a `SystemTime` or a [`DateTime`] with `into`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum When {
    /// At this time.
    At(SystemTime),
    /// After this delay from now.
    After(Duration),
}

impl When {
    pub(crate) fn text(self) -> String {
        match self {
            When::At(moment) => time::format_system_time(moment),
            When::After(delay) => time::format_after_delay(delay),
        }
    }
}

impl From<SystemTime> for When {
    fn from(moment: SystemTime) -> Self {
        When::At(moment)
    }
}

impl From<DateTime> for When {
    fn from(moment: DateTime) -> Self {
        When::At(moment.0.into())
    }
}

impl From<Duration> for When {
    fn from(delay: Duration) -> Self {
        When::After(delay)
    }
}

fn tag_with_type(kind: &str, seconds: f64) -> Value {
    [("__type", Value::from(kind)), ("__var", Value::Float(seconds))].into()
}

/// Rewrites timestamps and durations in the form that the triggerer of every Airflow version deserializes.
pub(crate) fn encode_for_trigger(value: Value) -> Value {
    let data = value.get("__data__");
    let (kind, seconds) = match value.get("__classname__").and_then(Value::as_str) {
        Some("datetime.datetime") => ("datetime", data.and_then(|data| data.get("timestamp"))),
        Some("datetime.timedelta") => ("timedelta", data),
        _ => ("", None),
    };
    let is_object = data.is_some();
    if let Some(&Value::Float(seconds)) = seconds {
        return tag_with_type(kind, seconds);
    }
    match value {
        Value::Array(items) => Value::Array(items.into_iter().map(encode_for_trigger).collect()),
        Value::Map(entries) if !is_object => {
            Value::Map(entries.into_iter().map(|(key, value)| (key, encode_for_trigger(value))).collect())
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn timestamps_are_given_either_way() {
        let moment = UNIX_EPOCH + Duration::from_secs(5);
        assert_eq!(When::from(moment).text(), "1970-01-01T00:00:05.000000+00:00");
        assert!(When::from(Duration::from_secs(5)).text() > When::from(Duration::ZERO).text());
    }
}
