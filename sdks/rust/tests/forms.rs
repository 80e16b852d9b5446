//! Durations as text.

use std::time::Duration;

use airflow_handoff_sdk::{Value, python};

#[test]
fn durations_are_read_from_iso_8601() {
    for text in ["PT90S", "PT1M30S", "PT9e+01S"] {
        assert_eq!(Value::from(text).into_type(), Ok(Duration::from_secs(90)));
        assert_eq!(Value::from(text).into_type::<python::TimeDelta>().unwrap().0.num_seconds(), 90);
    }
    for value in [Value::Int(90), "90".into(), "P".into(), "P1M".into(), "-PT1S".into()] {
        assert!(value.into_type::<Duration>().is_err());
    }
}
