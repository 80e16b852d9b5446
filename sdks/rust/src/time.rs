use std::time::{Duration, SystemTime};

use chrono::{DateTime, SecondsFormat, Utc};

fn format(time: DateTime<Utc>) -> String {
    time.to_rfc3339_opts(SecondsFormat::Micros, false)
}

/// Formats Unix time as RFC 3339 in UTC, with microseconds.
pub(crate) fn rfc3339(seconds: i64, nanos: u32) -> String {
    DateTime::from_timestamp(seconds, nanos).map_or_else(|| format!("invalid timestamp {seconds}"), format)
}

/// Parses RFC 3339 into Unix seconds and nanoseconds.
pub(crate) fn parse(text: &str) -> Option<(i64, u32)> {
    DateTime::parse_from_rfc3339(text).ok().map(|time| (time.timestamp(), time.timestamp_subsec_nanos()))
}

pub(crate) fn format_system_time(time: SystemTime) -> String {
    format(time.into())
}

pub(crate) fn format_after_delay(delay: Duration) -> String {
    format_system_time(SystemTime::now() + delay)
}

pub(crate) fn now() -> String {
    format_after_delay(Duration::ZERO)
}

/// Formats a duration as ISO 8601.
pub(crate) fn iso_duration(duration: Duration) -> String {
    format!("PT{}S", duration.as_secs_f64())
}

/// Returns the seconds of an ISO 8601 duration. As in Pydantic, a year has 365 days. A month has no fixed length.
pub(crate) fn parse_duration(text: &str) -> Option<f64> {
    const DAY: f64 = 86_400.0;
    let (sign, unsigned) = text.strip_prefix('-').map_or((1.0, text), |rest| (-1.0, rest));
    let amounts = unsigned.strip_prefix('P').filter(|amounts| !matches!(*amounts, "" | "T"))?;
    let (days, time) = amounts.split_once('T').unwrap_or((amounts, ""));
    let day_units = [('Y', 365.0 * DAY), ('W', 7.0 * DAY), ('D', DAY)];
    let time_units = [('H', 3600.0), ('M', 60.0), ('S', 1.0)];
    let mut seconds = 0.0;
    for (mut rest, units) in [(days, day_units), (time, time_units)] {
        for (letter, unit) in units {
            if let Some((amount, after)) = rest.split_once(letter) {
                seconds += amount.parse::<f64>().ok()? * unit;
                rest = after;
            }
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Some(sign * seconds).filter(|seconds: &f64| seconds.is_finite())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::UNIX_EPOCH;

    #[test]
    fn timestamps_have_their_date() {
        assert_eq!(rfc3339(0, 0), "1970-01-01T00:00:00.000000+00:00");
        assert_eq!(rfc3339(1_796_033_109, 250_000_000), "2026-11-30T10:05:09.250000+00:00");
        assert_eq!(rfc3339(951_782_400, 0), "2000-02-29T00:00:00.000000+00:00");
        assert_eq!(rfc3339(-1, 0), "1969-12-31T23:59:59.000000+00:00");
    }

    #[test]
    fn timestamps_of_the_system_have_their_text() {
        assert_eq!(
            format_system_time(UNIX_EPOCH + Duration::from_millis(1500)),
            "1970-01-01T00:00:01.500000+00:00"
        );
        assert_eq!(
            format_system_time(UNIX_EPOCH - Duration::from_millis(500)),
            "1969-12-31T23:59:59.500000+00:00"
        );
    }

    #[test]
    fn text_is_read_back() {
        for (seconds, nanos) in
            [(0, 0), (1_796_033_109, 250_000_000), (951_782_400, 0), (-1, 0), (-9e9 as i64, 1000)]
        {
            assert_eq!(parse(&rfc3339(seconds, nanos)), Some((seconds, nanos)));
        }
        assert_eq!(parse("2026-11-30T12:05:09.25+02:00"), Some((1_796_033_109, 250_000_000)));
        assert_eq!(parse("2026-11-30 10:05:09Z"), Some((1_796_033_109, 0)));
        for bad in [
            "",
            "2026-11-30",
            "2026-11-30T10:05:09",
            "2026-13-30T10:05:09Z",
            "2026-11-30T10:05:09.Z",
            "2026-11-30T10:05:+9Z",
            "2026-11-30T10:05:09é",
            "soon, at ten o'clock",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn durations_are_iso() {
        assert_eq!(iso_duration(Duration::from_millis(2500)), "PT2.5S");
        assert_eq!(iso_duration(Duration::from_secs(60)), "PT60S");
    }
}
