// The deprecated types of this module still need their implementations.
#![allow(deprecated)]

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Serialize, Serializer};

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

/// A trigger argument that the triggerer deserializes as a `datetime`.
#[deprecated(note = "use `python::DateTime`")]
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct TriggerMoment(pub SystemTime);

/// A trigger argument that the triggerer deserializes as a `timedelta`.
#[deprecated(note = "use `python::TimeDelta`")]
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct TriggerDuration(pub Duration);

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

impl Serialize for TriggerMoment {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let seconds = match self.0.duration_since(UNIX_EPOCH) {
            Ok(since) => since.as_secs_f64(),
            Err(error) => -error.duration().as_secs_f64(),
        };
        tag_with_type("datetime", seconds).serialize(serializer)
    }
}

impl Serialize for TriggerDuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        tag_with_type("timedelta", self.0.as_secs_f64()).serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_given_either_way() {
        let moment = UNIX_EPOCH + Duration::from_secs(5);
        assert_eq!(When::from(moment).text(), "1970-01-01T00:00:05.000000+00:00");
        assert!(When::from(Duration::from_secs(5)).text() > When::from(Duration::ZERO).text());
    }

    #[test]
    fn a_trigger_reads_moments_and_durations() {
        let early = TriggerMoment(UNIX_EPOCH - Duration::from_millis(1500));
        let given = Value::from_json(&(early, TriggerDuration(Duration::from_secs(90)))).unwrap();
        assert_eq!(
            given.to_string(),
            r#"[{"__type":"datetime","__var":-1.5},{"__type":"timedelta","__var":90.0}]"#
        );
    }
}
