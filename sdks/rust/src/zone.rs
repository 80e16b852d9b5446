//! The time zone of a `datetime` that Airflow has serialized. Its rules come from the system.

use chrono::{DateTime, FixedOffset, SecondsFormat};
use tz::TimeZone;

use crate::revive;
use crate::value::Value;

/// Returns the name of the zone, or its offset in seconds. A naive `datetime` has neither.
pub(crate) fn find_stored(data: &Value) -> Option<&Value> {
    let zone = data.get("tz")?;
    match zone.get("__data__").unwrap_or(zone) {
        Value::Array(parts) => parts.first(),
        Value::Nil => None,
        name => Some(name),
    }
}

/// Returns the offset from UTC with which a Python task reads the time, unless the system lacks the zone.
fn find_offset(data: &Value, seconds: i64) -> Option<i32> {
    let zone = match find_stored(data) {
        Some(Value::Int(offset)) => return i32::try_from(*offset).ok(),
        Some(Value::Str(name)) if name == "UTC" => return Some(0),
        Some(name) => TimeZone::from_posix_tz(name.as_str()?),
        None => std::env::var("TZ").map_or_else(|_| TimeZone::local(), |name| TimeZone::from_posix_tz(&name)),
    };
    Some(zone.ok()?.find_local_time_type(seconds).ok()?.ut_offset())
}

/// Returns whether a Python task reads the time in UTC.
pub(crate) fn is_utc(data: &Value, seconds: i64) -> bool {
    match find_stored(data) {
        Some(zone) => zone.as_str() == Some("UTC"),
        None => find_offset(data, seconds).unwrap_or(0) == 0,
    }
}

/// Formats the time as RFC 3339, with the offset of its zone, or else in UTC.
pub(crate) fn format_stored(data: &Value) -> Option<String> {
    let Value::Moment { seconds, nanos } = revive::timestamp(data.get("timestamp")?)? else { return None };
    // RFC 3339 has no seconds in an offset, which the local mean times of the past have.
    let offset = FixedOffset::east_opt(find_offset(data, seconds).unwrap_or(0) / 60 * 60)?;
    let time = DateTime::from_timestamp(seconds, nanos)?.with_timezone(&offset);
    Some(time.to_rfc3339_opts(SecondsFormat::Micros, false))
}
