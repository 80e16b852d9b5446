//! Airflow's serialized form of Python objects: `{"__classname__": ..., "__version__": ..., "__data__": ...}`.

use rmp::Marker;

use crate::msgpack::{Failure, Reader, Result, Token};
use crate::value::Value;
use crate::{revive, zone};

/// The newtype name with which [`Decimal`](crate::python::Decimal) asks for the stored digits.
pub(crate) const DIGITS: &str = "$airflow_handoff_sdk::Digits";

/// The newtype name with which [`ZonedDateTime`](crate::python::ZonedDateTime) asks for the stored zone.
pub(crate) const ZONED: &str = "$airflow_handoff_sdk::Zoned";
/// Airflow's serializers store the classes of these packages in a form that only they can read.
const OPAQUE_PREFIXES: [&str; 5] = ["deltalake.", "kubernetes.", "numpy.", "pandas.", "pyiceberg."];
/// The data of these classes is their value.
pub(crate) const NUMPY_SCALARS: [&str; 4] = ["numpy.bool", "numpy.float", "numpy.int", "numpy.uint"];
/// So is that of these, apart from their type. A time zone has its name, or its offset in seconds.
const PLAIN_PREFIXES: [&str; 6] = ["datetime.", "decimal.", "pendulum.", "uuid.", "zoneinfo.", "builtins."];

/// The kind of Rust type that a value is read into.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Target {
    Any,
    String,
    Integer,
    Float32,
    Float,
    Duration,
    /// A time, followed by the name of its zone.
    Zoned,
    /// A struct that declares the envelope's fields in order to unpack it itself.
    Envelope,
}

impl Target {
    pub(crate) fn is_float(self) -> bool {
        matches!(self, Target::Float32 | Target::Float)
    }
}

pub(crate) struct Envelope<'a> {
    class: &'a str,
    pub(crate) data: Reader<'a>,
    /// The bytes after the envelope.
    pub(crate) rest: Reader<'a>,
}

impl<'a> Envelope<'a> {
    /// Returns the envelope at the reader's position, if there is one.
    #[inline]
    pub(crate) fn at(reader: Reader<'a>) -> Option<Self> {
        if reader.peek() == Marker::FixMap(3) { Self::parse(Reader(&reader.0[1..])) } else { None }
    }

    // The keys can have any order, because PostgreSQL sorts them.
    fn parse(mut rest: Reader<'a>) -> Option<Self> {
        let mut class = None;
        let mut data = None;
        for _ in 0..3 {
            match rest.string().ok()? {
                "__classname__" => class = Some(rest.string().ok()?),
                "__data__" => data = Some(Reader(rest.skip().ok()?)),
                "__version__" => _ = rest.skip().ok()?,
                _ => return None,
            }
        }
        Some(Envelope { class: class?, data: data?, rest })
    }

    /// Converts the data for the target type. Returns `None` if the data can be read as it is.
    pub(crate) fn convert(&self, target: Target) -> Result<Option<Value>> {
        let convert: fn(&Value) -> Option<Value> = match (self.class, target) {
            ("datetime.datetime" | "pendulum.datetime.DateTime", Target::Zoned) => |data| {
                let name = zone::find_stored(data).and_then(Value::as_str).map_or(Value::Nil, Value::from);
                Some(Value::Array(vec![zone::format_stored(data)?.into(), name]))
            },
            ("datetime.datetime" | "pendulum.datetime.DateTime", _) => {
                |data| zone::format_stored(data).map(Value::from)
            }
            ("datetime.timedelta", Target::Duration) => split_duration,
            ("decimal.Decimal", Target::String) => |data| Some(digits(data).into()),
            ("decimal.Decimal", Target::Integer | Target::Float32 | Target::Float) => |data| {
                let text = digits(data);
                let integer = text.parse().map(Value::Int).or_else(|_| text.parse().map(Value::UInt));
                integer.or_else(|_| text.parse().map(Value::Float)).ok()
            },
            ("decimal.Decimal", Target::Any) => |data| Some(exact_number(data).unwrap_or(data.clone())),
            _ if self.is_opaque() => {
                return Err(Failure::new(format_args!(
                    "a program can only pass on a {}, as a Value; convert it to JSON types in the task that \
                     returns it",
                    self.class
                )));
            }
            _ => return Ok(None),
        };
        let data = { self.data }.value(0)?;
        let invalid = || Failure::new(format_args!("this type cannot hold the {} {data}", self.class));
        convert(&data).map(Some).ok_or_else(invalid)
    }

    /// Returns whether the data is neither the object's value, nor the fields or items of a model.
    fn is_opaque(&self) -> bool {
        let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|prefix| self.class.starts_with(prefix));
        if has_prefix(&NUMPY_SCALARS) || has_prefix(&PLAIN_PREFIXES) {
            return false;
        }
        let is_collection = matches!({ self.data }.token(), Ok(Token::Map(_) | Token::Array(_)));
        has_prefix(&OPAQUE_PREFIXES) || !is_collection
    }
}

/// Returns the seconds and nanoseconds of a `Duration`, which cannot be negative.
pub(crate) fn split_duration(seconds: &Value) -> Option<Value> {
    match revive::timestamp(seconds)? {
        Value::Moment { seconds: seconds @ 0.., nanos } => Some(vec![seconds, nanos.into()].into()),
        _ => None,
    }
}

/// Returns the number that a string spells, unless a 64-bit number would round it.
fn exact_number(data: &Value) -> Option<Value> {
    let text = data.as_str()?;
    if let Ok(integer) = text.parse().map(Value::Int).or_else(|_| text.parse().map(Value::UInt)) {
        return Some(integer);
    }
    let significant = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default().replace('.', "");
        mantissa.trim_matches(['+', '-', '0']).to_owned()
    };
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite())?;
    (significant(&format!("{number:e}")) == significant(text)).then_some(Value::Float(number))
}

/// Returns a number, or a string that contains one, in decimal notation.
pub(crate) fn digits(number: &Value) -> String {
    match number {
        Value::Str(text) => text.clone(),
        Value::Float(number) => number.to_string(),
        other => other.to_string(),
    }
}
