//! Conversion of typed values and of errors.

use std::collections::BTreeMap;
use std::time::Duration;

use airflow_handoff_sdk::messages::{GetXComCount, Request};
use airflow_handoff_sdk::python::{Decimal, TimeDelta, chrono};
use airflow_handoff_sdk::testing::TestContext;
use airflow_handoff_sdk::{Error, TaskError, TaskResult, Value};
use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

fn read<T: DeserializeOwned>(value: impl Serialize) -> Result<T, Error> {
    TestContext::new().xcom("upstream", value).build().xcom("upstream").get().map(Option::unwrap)
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Unit,
    Newtype(char),
    Tuple(i8, Option<bool>),
    Struct { side: f32 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Record {
    by_number: BTreeMap<u32, BTreeMap<bool, ()>>,
    wide: (u128, i128),
    shapes: Vec<Shape>,
    address: std::net::IpAddr,
    bytes: std::ffi::CString,
    wait: Duration,
    #[serde(flatten)]
    other: BTreeMap<String, Value>,
}

#[test]
fn agrees_with_serde_json() {
    let record = Record {
        by_number: [(7, [(true, ())].into())].into(),
        wide: (u64::MAX.into(), -5),
        shapes: vec![Shape::Unit, Shape::Newtype('ö'), Shape::Tuple(-1, None), Shape::Struct { side: 0.1 }],
        address: [192, 0, 2, 1].into(),
        bytes: c"ab".into(),
        wait: Duration::from_millis(1500),
        other: (0..20).map(|n| (format!("key{n}"), n.into())).collect(),
    };
    let expected = serde_json::to_string(&record).unwrap().parse::<Json>().unwrap();
    assert_eq!(read::<Json>(&record).unwrap(), expected);
    assert_eq!(read::<Record>(expected).unwrap(), record);
}

#[test]
fn python_values_are_read_into_native_types() {
    assert_eq!(read(Decimal("19.90".into())), Ok("19.90".to_owned()));
    assert_eq!(read(Decimal("19.90".into())), Ok(19.9));
    assert_eq!(read(Decimal("42".into())), Ok(42u8));
    assert_eq!(read(TimeDelta(chrono::TimeDelta::milliseconds(1500))), Ok(Duration::from_millis(1500)));
    assert!(read::<Duration>(TimeDelta(chrono::TimeDelta::seconds(-1))).is_err());
    assert!(read::<f64>((1u64 << 53) + 1).is_err());
    assert!(read::<(u8, u8)>([1, 2, 3]).is_err());
}

#[test]
fn an_untyped_value_keeps_its_python_class() {
    let order = json!({"__classname__": "shop.Order", "__version__": 0, "__data__": {"amount": 420}});
    let value: Value = read(&order).unwrap();
    assert_eq!(json!(value), order);
    assert_eq!(value.into_type(), Ok(BTreeMap::from([("amount".to_owned(), 420)])));
}

#[test]
fn a_field_can_recover_from_an_error() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Lenient(#[serde(deserialize_with = "or_none")] Option<Vec<u8>>);
    fn or_none<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Vec<u8>>, D::Error> {
        Ok(Deserialize::deserialize(from).ok())
    }
    assert_eq!(read(json!([[1, "x", [3]], [4]])), Ok([Lenient(None), Lenient(Some(vec![4]))]));
}

#[test]
fn errors_name_the_field() {
    let error = read::<Vec<BTreeMap<String, u8>>>(json!([{}, {"size": 300}])).unwrap_err().to_string();
    assert!(error.contains("upstream") && error.contains("$[1].size"), "{error}");
    let error = Value::from_json(&[BTreeMap::from([("size", u128::MAX)])]).unwrap_err().to_string();
    assert!(error.contains("$[0].size"), "{error}");
}

#[test]
fn outcomes_pass_through_other_error_types() {
    let ctx = TestContext::new().build();
    let suspended = || ctx.reschedule::<()>(Duration::from_secs(60)).unwrap_err();
    assert!(matches!(anyhow::Error::from(suspended()).context("polling").into(), TaskError::Park(_)));
    assert!(matches!(anyhow::Error::from(TaskError::fail_without_retry("no")).into(), TaskError::Fail(_)));
    assert!(matches!(suspended().boxed().into(), TaskError::Park(_)));
    let task = || -> TaskResult<u8> { Ok("x".parse().context("the limit")?) };
    assert_eq!(task().unwrap_err().to_string(), "the limit");
}

#[test]
fn requests_have_constructors_and_accept_new_fields() {
    let request = GetXComCount::new("k", "d", "r", "t").with_field("team", "sales");
    assert_eq!(
        json!(request),
        json!({"type": "GetXComCount", "key": "k", "dag_id": "d", "run_id": "r", "task_id": "t", "team": "sales"})
    );
}

#[test]
fn the_test_context_reads_back_what_was_written() {
    let ctx = TestContext::new().variable("region", "eu").build();
    let clone = ctx.clone();
    std::thread::spawn(move || clone.push("region", &clone.variable("region")?)).join().unwrap().unwrap();
    assert_eq!(ctx.xcom("test").key("region").get(), Ok(Some("eu".to_owned())));
    ctx.state().set("cursor", &5, None).unwrap();
    assert_eq!(ctx.state().get("cursor"), Ok(Some(5)));
    assert!(ctx.connection("missing").unwrap_err().is_not_found());
}

#[test]
fn numbers_are_written_as_serde_json_prints_them() {
    assert_eq!(Value::from_json(&19.99f32), Ok(Value::Float(19.99)));
    let written = Value::from_json(&json!({"price": 19.99, "rows": 3})).unwrap();
    assert_eq!(written.to_string(), r#"{"price":19.99,"rows":3}"#);
}

#[test]
fn a_decimal_is_read_inside_a_flattened_struct() {
    #[derive(Deserialize)]
    struct Line {
        #[serde(flatten)]
        prices: BTreeMap<String, Decimal>,
    }
    let stored = json!({"__classname__": "decimal.Decimal", "__version__": 1, "__data__": 19.99});
    let line: Line = read(json!({"net": stored, "gross": Decimal("23.70".into())})).unwrap();
    assert_eq!([&line.prices["net"].0, &line.prices["gross"].0], ["19.99", "23.7"]);
}

#[test]
fn an_untyped_decimal_is_a_number_unless_that_would_round_it() {
    let long = "0.12345678901234567890";
    for (digits, expected) in
        [("1250.50", json!(1250.5)), ("42", json!(42)), ("0.00", json!(0.0)), (long, json!(long))]
    {
        assert_eq!(read(Decimal(digits.into())), Ok(expected));
        assert_eq!(read(Decimal(digits.into())), Ok(Decimal(digits.into())));
    }
}
