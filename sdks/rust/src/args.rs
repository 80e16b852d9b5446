use serde::de::{self, Deserializer, Visitor};
use serde::forward_to_deserialize_any;

use crate::de::{Decoder, Mode};
use crate::msgpack::Failure;
use crate::value::Value;

/// The arguments of a task. They are matched to struct fields by name, ignoring case and underscores.
pub(crate) struct Arguments {
    /// Names and encoded values.
    pub(crate) entries: Vec<(String, Vec<u8>)>,
    /// Whether an argument without a matching field is an error.
    pub(crate) strict: bool,
    /// The name of a literal argument, which is an error for a function without arguments. XComs and defaults
    /// are allowed, because `double(values())` may only declare a dependency.
    pub(crate) literal: Option<String>,
}

fn encode_map(entries: Vec<(String, Vec<u8>)>) -> Vec<u8> {
    let mut map = Vec::new();
    _ = rmp::encode::write_map_len(&mut map, entries.len() as u32);
    for (name, value) in entries {
        Value::Str(name).encode(&mut map);
        map.extend(value);
    }
    map
}

fn normalize_name(name: &str) -> String {
    name.chars().filter(|c| *c != '_').flat_map(char::to_lowercase).collect()
}

impl<'de> Deserializer<'de> for Arguments {
    type Error = Failure;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Failure> {
        Decoder::new(&encode_map(self.entries), Mode::Revived).deserialize_any(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Failure> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Failure> {
        match self.literal {
            Some(name) => Err(de::Error::custom(format!("the function takes no arguments, got {name}"))),
            _ => visitor.visit_unit(),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Failure> {
        let mut entries = Vec::with_capacity(self.entries.len());
        for (key, value) in self.entries {
            let argument_name = key.as_str();
            let exact = fields.iter().find(|field| **field == argument_name);
            match exact.or_else(|| {
                fields.iter().find(|field| normalize_name(field) == normalize_name(argument_name))
            }) {
                Some(field) => entries.push((field.to_string(), value)),
                None if self.strict => {
                    return Err(de::Error::custom(format!(
                        "{name} has no field for the argument {argument_name:?}"
                    )));
                }
                None => {}
            }
        }
        Decoder::new(&encode_map(entries), Mode::Revived).deserialize_struct(name, fields, visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit_struct
        seq tuple tuple_struct map enum identifier ignored_any
    }
}
