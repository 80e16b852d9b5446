//! Types that arrive in a Python task as `datetime`, `date`, `timedelta`, `Decimal` and `UUID`.
//!
//! They are needed only for writing. Python's values can also be read into strings, numbers,
//! [`Duration`](std::time::Duration) and the types of other crates.
//!
//! ```
//! # use airflow_handoff_sdk::testing::TestContext;
//! use airflow_handoff_sdk::python::{chrono::Datelike, Date, Decimal};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Invoice {
//!     due: Date,
//!     amount: Decimal,
//! }
//!
//! let draft = Invoice { due: Date("2027-01-15".parse()?), amount: Decimal("19.90".into()) };
//! let ctx = TestContext::new().xcom("draft", draft).build();
//! let read: Invoice = ctx.xcom("draft").get()?.unwrap();
//! assert_eq!((read.due.0.year(), read.amount.0.as_str()), (2027, "19.90"));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub use chrono;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use crate::value::Value;

/// A `datetime` in UTC, with microsecond precision. For the day that a Python task sees, use [`ZonedDateTime`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DateTime(pub chrono::DateTime<chrono::Utc>);

/// A `datetime` in its time zone, with microsecond precision.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ZonedDateTime {
    /// The day and time that a Python task sees. It is in UTC if the system lacks the zone's rules.
    pub time: chrono::DateTime<chrono::FixedOffset>,
    /// A name such as `Europe/Berlin`, or `None` if only the offset is known.
    pub zone: Option<String>,
}

/// A `date`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Date(pub chrono::NaiveDate);

/// A `timedelta`, which can be negative.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TimeDelta(pub chrono::TimeDelta);

/// A `Decimal`, as a string such as `"19.99"`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Decimal(pub String);

/// A `UUID`, as a string.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize)]
pub struct Uuid(pub String);

#[derive(Serialize)]
struct Object<T> {
    __classname__: &'static str,
    __version__: u8,
    __data__: T,
}

fn build_object<T>(class: &'static str, version: u8, data: T) -> Object<T> {
    Object { __classname__: class, __version__: version, __data__: data }
}

impl Serialize for DateTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        ZonedDateTime { time: self.0.into(), zone: None }.serialize(serializer)
    }
}

impl Serialize for ZonedDateTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Data<T> {
            timestamp: f64,
            tz: T,
        }
        const FIXED: &str = "pendulum.tz.timezone.FixedTimezone";
        let (zone, class) = match (self.zone.as_deref(), self.time.offset().local_minus_utc()) {
            (None, 0) | (Some("UTC"), _) => (Value::from("UTC"), FIXED),
            (None, offset) => (Value::Int(offset.into()), FIXED),
            (Some(name), _) => (Value::from(name), "zoneinfo.ZoneInfo"),
        };
        let tz = build_object("builtins.tuple", 1, (zone, class, 1, true));
        let data = Data { timestamp: self.time.timestamp_micros() as f64 / 1e6, tz };
        build_object("datetime.datetime", 2, data).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ZonedDateTime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value =
            deserializer.deserialize_newtype_struct(crate::envelope::ZONED, crate::value::AnyValue)?;
        let (text, zone) = match &value {
            Value::Array(parts) => (parts.first(), parts.get(1).and_then(Value::as_str)),
            text => (Some(text), None),
        };
        let time = text.and_then(Value::as_str).and_then(|text| text.parse().ok());
        let time = time.ok_or_else(|| de::Error::custom("expected a timestamp with a time zone"))?;
        Ok(ZonedDateTime { time, zone: zone.map(str::to_owned) })
    }
}

impl<'de> Deserialize<'de> for DateTime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize_from_string(deserializer, "a timestamp with a time zone").map(DateTime)
    }
}

impl Serialize for Date {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        build_object("datetime.date", 2, self.0.to_string()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Date {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize_from_string(deserializer, "a date").map(Date)
    }
}

fn deserialize_from_string<'de, D: Deserializer<'de>, T: std::str::FromStr>(
    from: D,
    expected: &str,
) -> Result<T, D::Error> {
    let text = String::deserialize(from)?;
    text.parse().map_err(|_| de::Error::invalid_value(de::Unexpected::Str(&text), &expected))
}

impl Serialize for TimeDelta {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let micros =
            self.0.num_microseconds().ok_or_else(|| ser::Error::custom("the duration is too long"))?;
        build_object("datetime.timedelta", 2, micros as f64 / 1e6).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for TimeDelta {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = deserializer.deserialize_any(crate::value::AnyValue)?;
        let seconds = match value.as_str() {
            Some(text) => crate::time::parse_duration(text),
            None => value.get("__data__").unwrap_or(&value).clone().into_type().ok(),
        };
        let invalid = || de::Error::custom("expected a duration in seconds, or one such as PT90S");
        let micros = (seconds.ok_or_else(invalid)? * 1e6).round();
        if micros.abs() < i64::MAX as f64 {
            return Ok(TimeDelta(chrono::TimeDelta::microseconds(micros as i64)));
        }
        Err(de::Error::custom("the duration is too long"))
    }
}

impl Decimal {
    fn validate(&self) -> Result<(), String> {
        self.0.parse::<f64>().map(drop).map_err(|_| format!("expected a decimal number, got {:?}", self.0))
    }
}

impl Serialize for Decimal {
    // Airflow writes a Decimal as a float but also reads a string, which keeps every digit.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.validate().map_err(ser::Error::custom)?;
        build_object("decimal.Decimal", 1, &self.0).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Decimal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let data =
            deserializer.deserialize_newtype_struct(crate::envelope::DIGITS, crate::value::AnyValue)?;
        let decimal = Decimal(crate::envelope::digits(&data));
        decimal.validate().map(|()| decimal).map_err(de::Error::custom)
    }
}

impl Serialize for Uuid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let digits = self.0.replace('-', "");
        if digits.len() != 32 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(ser::Error::custom(format!("expected a UUID, got {:?}", self.0)));
        }
        build_object("uuid.UUID", 1, &self.0).serialize(serializer)
    }
}
