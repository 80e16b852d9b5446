//! Decimals, dates and durations as the text that users edit in a form.

use serde_json::{Value as Json, json};

use crate::envelope::digits;
use crate::time::parse_duration;
use crate::value::Value;

/// Returns the text and the JSON Schema format of a Python object or a `Duration`.
fn format_object(value: &Value) -> Option<(String, &'static str)> {
    if let (Value::Map(entries), Some(seconds), Some(nanos)) = (value, value.get("secs"), value.get("nanos"))
    {
        let seconds = seconds.as_i64()? as f64 + nanos.as_i64()? as f64 / 1e9;
        return (entries.len() == 2).then(|| (format!("PT{seconds}S"), "duration"));
    }
    let data = value.get("__data__")?;
    match value.get("__classname__")?.as_str()? {
        "decimal.Decimal" => Some((digits(data), "decimal")),
        "datetime.date" => Some((digits(data), "date")),
        "uuid.UUID" => Some((digits(data), "uuid")),
        "datetime.datetime" => Some((value.clone().into_type().ok()?, "date-time")),
        "datetime.timedelta" => {
            let seconds: f64 = data.clone().into_type().ok()?;
            Some((format!("{}PT{}S", if seconds < 0.0 { "-" } else { "" }, seconds.abs()), "duration"))
        }
        _ => None,
    }
}

fn to_text(value: Value) -> Value {
    if let Some((text, _)) = format_object(&value) {
        return Value::Str(text);
    }
    match value {
        Value::Array(items) => Value::Array(items.into_iter().map(to_text).collect()),
        Value::Map(entries) => {
            Value::Map(entries.into_iter().map(|(key, item)| (key, to_text(item))).collect())
        }
        other => other,
    }
}

/// Returns a value as users edit it, and its schema with the format of a decimal, a date or a duration.
pub(crate) fn describe_field(value: Value, mut schema: Value) -> (Value, Value) {
    if let Some((_, format)) = format_object(&value) {
        let kind = if format == "decimal" { vec!["string", "number"].into() } else { Value::from("string") };
        for (key, implied) in [("type", kind), ("format", format.into())] {
            if let (None, Value::Map(entries)) = (schema.get(key).cloned(), &mut schema) {
                entries.push((key.into(), implied));
            }
        }
    }
    (to_text(value), schema)
}

/// Like [`describe_field`], for the definition of a native Dag.
pub(crate) fn describe_json_field(value: &Json, schema: &Json) -> (Json, Json) {
    let read = |json: &Json| Value::from_json(json).unwrap_or_default(); // The Dag has checked its values.
    let (text, schema) = describe_field(read(value), read(schema));
    (json!(text), json!(schema))
}

/// Makes an entered decimal or duration readable as a number, like its initial value.
pub(crate) fn restore_type(initial: &Value, entered: Value) -> Value {
    let (class, data) = match (format_object(initial), entered.as_str()) {
        (Some((_, "decimal")), Some(text)) => ("decimal.Decimal", Some(Value::from(text))),
        (Some((_, "duration")), Some(text)) => ("datetime.timedelta", parse_duration(text).map(Value::Float)),
        _ => return entered,
    };
    let wrap =
        |data| [("__classname__", class.into()), ("__version__", Value::Int(1)), ("__data__", data)].into();
    data.map_or(entered, wrap)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::python::Decimal;

    #[test]
    fn a_param_is_text_with_a_format() {
        let described = describe_json_field(&json!(Decimal("1.50".into())), &json!({"type": "string"}));
        assert_eq!(described, (json!("1.50"), json!({"type": "string", "format": "decimal"})));
        let nested = describe_json_field(&json!([Duration::from_millis(1500)]), &json!({}));
        assert_eq!(nested, (json!(["PT1.5S"]), json!({})));
    }

    #[test]
    fn an_entered_value_can_be_read_as_a_number() {
        let fee = Value::from_json(&Decimal("1.50".into())).unwrap();
        assert_eq!(restore_type(&fee, "2.25".into()).into_type(), Ok(2.25));
        let wait = Value::from_json(&Duration::ZERO).unwrap();
        assert_eq!(restore_type(&wait, "PT2M".into()).into_type(), Ok(120.0));
    }
}
