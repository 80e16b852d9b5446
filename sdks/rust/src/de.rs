//! Deserializes Rust values directly from MessagePack, and unpacks Airflow's serialized Python objects.

use std::fmt::Display;

use rmp::Marker;
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, IntoDeserializer, Visitor};
use serde::forward_to_deserialize_any;

use crate::envelope::{DIGITS, Envelope, Target, ZONED, split_duration};
use crate::error::Error;
use crate::msgpack::{Failure, Reader, Result, Token, deeper, extension, utf8};
use crate::value::{UNTYPED, Value};

type Name = &'static str;
type Names = &'static [&'static str];

impl Value {
    /// Deserializes the value into a Rust type.
    ///
    /// # Errors
    /// Returns [`Error::Mismatch`] if the type cannot hold the value.
    pub fn into_type<T: de::DeserializeOwned>(self) -> Result<T, Error> {
        T::deserialize(FromValue(self))
    }
}

pub(crate) fn from_bytes<T: DeserializeOwned>(data: &[u8], mode: Mode) -> Result<T, Error> {
    T::deserialize(&mut Decoder::new(data, mode)).map_err(de::Error::custom)
}

impl de::Error for Error {
    fn custom<T: Display>(message: T) -> Self {
        Error::Mismatch(message.to_string())
    }
}

impl de::Error for Failure {
    fn custom<T: Display>(message: T) -> Self {
        Failure::new(message)
    }
}

/// How serialized Python objects are treated.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Mode {
    /// They are unpacked, except inside a [`Value`].
    Typed,
    /// They are unpacked, and a [`Value`] is [revived](Value::revived).
    Revived,
    /// They are left as maps.
    Verbatim,
}

pub(crate) struct Decoder<'a> {
    reader: Reader<'a>,
    depth: usize,
    mode: Mode,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(data: &'a [u8], mode: Mode) -> Self {
        Decoder { reader: Reader(data), depth: 0, mode }
    }

    #[inline]
    fn read<'de, V: Visitor<'de>>(&mut self, target: Target, visitor: V) -> Result<V::Value> {
        let start = self.reader;
        match self.reader.token()? {
            Token::Str(bytes) if target == Target::Duration => {
                let parts = read_duration(utf8(bytes)?)?.to_bytes();
                Decoder::new(&parts, self.mode).read(Target::Any, visitor)
            }
            Token::Str(bytes) => visitor.visit_str(utf8(bytes)?),
            Token::Nil => visitor.visit_unit(),
            Token::Bool(flag) => visitor.visit_bool(flag),
            Token::Int(number) if target.is_float() => visitor.visit_f64(exact_float(number.into())?),
            Token::UInt(number) if target.is_float() => visitor.visit_f64(exact_float(number.into())?),
            Token::Int(number) => visitor.visit_i64(number),
            Token::UInt(number) => match i64::try_from(number) {
                Ok(number) => visitor.visit_i64(number),
                Err(_) => visitor.visit_u64(number),
            },
            Token::Float(number) if target == Target::Integer && is_exact_integer(number) => {
                visitor.visit_i64(number as i64)
            }
            Token::Float(number) if target == Target::Float32 && (number as f32).is_infinite() => {
                Err(Failure::new(format_args!("an f32 cannot hold {number:e}")))
            }
            Token::Float(number) => visitor.visit_f64(number),
            Token::Bin(bytes) => visitor.visit_byte_buf(bytes.to_vec()),
            Token::Ext(code, bytes) => match extension(code, bytes)? {
                Value::Moment { seconds, nanos } => {
                    visitor.visit_string(crate::time::rfc3339(seconds, nanos))
                }
                _ => visitor.visit_byte_buf(bytes.to_vec()),
            },
            Token::Array(size) => self.items(size, |items| visitor.visit_seq(items)),
            Token::Map(size) => match Envelope::at(start) {
                Some(envelope) if self.mode != Mode::Verbatim && target != Target::Envelope => {
                    self.unpack(envelope, target, visitor)
                }
                _ => self.items(size, |items| visitor.visit_map(items)),
            },
        }
    }

    #[inline(never)]
    fn unpack<'de, V: Visitor<'de>>(
        &mut self,
        envelope: Envelope<'a>,
        target: Target,
        visitor: V,
    ) -> Result<V::Value> {
        self.reader = envelope.rest;
        let converted = envelope.convert(target)?.map(|value| value.to_bytes());
        let reader = converted.as_deref().map_or(envelope.data, Reader);
        Decoder { reader, depth: deeper(self.depth)?, mode: self.mode }.read(target, visitor)
    }

    #[inline]
    fn items<T>(&mut self, size: u32, visit: impl FnOnce(&mut Items<'_, 'a>) -> Result<T>) -> Result<T> {
        self.depth = deeper(self.depth)?;
        let mut items = Items { decoder: self, size, index: 0, key: &[] };
        let result = visit(&mut items);
        let count = items.index;
        self.depth -= 1;
        if count < size && result.is_ok() {
            return Err(Failure::new(format_args!("expected {count} items, got {size}")));
        }
        result
    }

    /// Reads one value. A `Deserialize` implementation may ignore the value or recover from an error in it,
    /// which must not leave the reader in the middle of the value.
    #[inline]
    fn resynchronized<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let start = self.reader;
        let result = read(self);
        if result.is_err() || self.reader.0.len() == start.0.len() {
            self.reader = start;
            self.reader.skip()?;
        }
        result
    }
}

/// Returns the seconds and nanoseconds of an ISO 8601 duration.
fn read_duration(text: &str) -> Result<Value> {
    let parts = crate::time::parse_duration(text).and_then(|seconds| split_duration(&Value::Float(seconds)));
    parts.ok_or_else(|| Failure::new("expected a duration such as PT90S that is not negative"))
}

fn exact_float(number: i128) -> Result<f64> {
    let float = number as f64;
    if float as i128 == number {
        return Ok(float);
    }
    Err(Failure::new(format_args!("a float cannot hold the integer {number} exactly")))
}

fn is_exact_integer(number: f64) -> bool {
    number.fract() == 0.0 && number.abs() <= (1u64 << f64::MANTISSA_DIGITS) as f64
}

macro_rules! targets {
    ($($target:ident: $($method:ident)*;)*) => {$($(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.resynchronized(|decoder| decoder.read(Target::$target, visitor))
        }
    )*)*};
}

impl<'de> Deserializer<'de> for &mut Decoder<'_> {
    type Error = Failure;

    targets! {
        Any: deserialize_any;
        String: deserialize_str deserialize_string;
        Float32: deserialize_f32;
        Float: deserialize_f64;
        Integer: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
            deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128;
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.reader.peek() != Marker::Null {
            return visitor.visit_some(self);
        }
        self.reader.token()?;
        visitor.visit_none()
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.reader.peek() {
            Marker::FixMap(0) => self.deserialize_ignored_any(visitor),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.reader.skip()?;
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: Name, visitor: V) -> Result<V::Value> {
        match (name, self.mode) {
            (UNTYPED, Mode::Revived) => {
                let revived = self.reader.value(self.depth)?.revived().to_bytes();
                Decoder::new(&revived, Mode::Verbatim).deserialize_any(visitor)
            }
            (UNTYPED, Mode::Typed) => {
                Decoder::new(self.reader.skip()?, Mode::Verbatim).deserialize_any(visitor)
            }
            (ZONED, _) => self.resynchronized(|decoder| decoder.read(Target::Zoned, visitor)),
            (DIGITS, _) => self.deserialize_str(visitor),
            _ => visitor.visit_newtype_struct(self),
        }
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(self, _: Name, fields: Names, visitor: V) -> Result<V::Value> {
        let target = match fields {
            ["secs", "nanos"] => Target::Duration,
            _ if fields.contains(&"__data__") => Target::Envelope,
            _ => Target::Any,
        };
        self.resynchronized(|decoder| decoder.read(target, visitor))
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: Name, variants: Names, visitor: V) -> Result<V::Value> {
        self.resynchronized(|decoder| match decoder.reader.token()? {
            Token::Str(name) => visitor.visit_enum(utf8(name)?.into_deserializer()),
            Token::Map(1) => decoder.items(1, |items| visitor.visit_enum(MapAccessDeserializer::new(items))),
            _ => Err(Failure::new(format_args!("expected one of the variants {variants:?}"))),
        })
    }

    forward_to_deserialize_any! { bool char bytes byte_buf unit_struct seq tuple tuple_struct map identifier }
}

/// The items of a list or the entries of a map.
struct Items<'d, 'a> {
    decoder: &'d mut Decoder<'a>,
    size: u32,
    index: u32,
    /// The most recent key, for error messages.
    key: &'a [u8],
}

impl<'de> de::SeqAccess<'de> for Items<'_, '_> {
    type Error = Failure;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.index == self.size {
            return Ok(None);
        }
        self.index += 1;
        let item = self.decoder.resynchronized(|decoder| seed.deserialize(decoder));
        item.map(Some).map_err(|failure| failure.at_index(self.index - 1))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.decoder.reader.0.len().min((self.size - self.index) as usize))
    }
}

impl<'de> de::MapAccess<'de> for Items<'_, '_> {
    type Error = Failure;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.index == self.size {
            return Ok(None);
        }
        self.index += 1;
        self.key = self.decoder.reader.0;
        if let Token::Str(key) = self.decoder.reader.token()? {
            return seed.deserialize(Key(utf8(key)?)).map(Some);
        }
        self.decoder.reader = Reader(self.key);
        seed.deserialize(&mut *self.decoder).map(Some)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let value = self.decoder.resynchronized(|decoder| seed.deserialize(decoder));
        value.map_err(|failure| failure.at_encoded_key(self.key))
    }
}

/// A map key. As in JSON, it is a string even if the Rust type is a number or a boolean.
struct Key<'a>(&'a str);

macro_rules! parsed_keys {
    ($($visit:ident: $($method:ident)*;)*) => {$($(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            match self.0.parse() {
                Ok(parsed) => visitor.$visit(parsed),
                Err(_) => visitor.visit_str(self.0),
            }
        }
    )*)*};
}

impl<'de> Deserializer<'de> for Key<'_> {
    type Error = Failure;

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_str(self.0)
    }

    parsed_keys! {
        visit_bool: deserialize_bool;
        visit_f64: deserialize_f32 deserialize_f64;
        visit_i64: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64;
        visit_u64: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64;
        visit_i128: deserialize_i128;
        visit_u128: deserialize_u128;
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: Name, _: Names, visitor: V) -> Result<V::Value> {
        visitor.visit_enum(self.0.into_deserializer())
    }

    forward_to_deserialize_any! {
        char str string bytes byte_buf unit unit_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

/// A deserializer that reads from a [`Value`].
pub struct FromValue(pub(crate) Value);

impl IntoDeserializer<'_, Error> for Value {
    type Deserializer = FromValue;

    fn into_deserializer(self) -> FromValue {
        FromValue(self)
    }
}

macro_rules! delegated {
    ($($method:ident $(($($name:ident: $kind:ty),*))?)*) => {$(
        fn $method<V: Visitor<'de>>(self, $($($name: $kind,)*)? visitor: V) -> Result<V::Value, Error> {
            let bytes = self.0.to_bytes();
            Decoder::new(&bytes, Mode::Typed).$method($($($name,)*)? visitor).map_err(de::Error::custom)
        }
    )*};
}

impl<'de> Deserializer<'de> for FromValue {
    type Error = Error;

    delegated! {
        deserialize_any deserialize_option deserialize_unit deserialize_str deserialize_string
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128 deserialize_f32
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128 deserialize_f64
        deserialize_newtype_struct(name: Name)
        deserialize_struct(name: Name, fields: Names)
        deserialize_enum(name: Name, variants: Names)
    }

    forward_to_deserialize_any! {
        bool char bytes byte_buf unit_struct seq tuple tuple_struct map identifier ignored_any
    }
}
