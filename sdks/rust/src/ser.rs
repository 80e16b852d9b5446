//! Serializes Rust values directly to MessagePack, with the data model of `serde_json`.
//!
//! Airflow accepts only what JSON can represent, which a general MessagePack serializer does not enforce.
//! Writing to a `ByteBuf` cannot fail, so the results of `rmp` are ignored.

use std::fmt::Display;

use rmp::encode::{self, ByteBuf};
use serde::ser::{self, Serialize, Serializer};

use crate::error::Error;
use crate::msgpack::{Failure, Reader, Result, Token, deeper};
use crate::value::Value;

impl Value {
    /// Converts any serializable value, as `serde_json` would.
    ///
    /// # Errors
    /// Returns [`Error::NotJson`] for NaN, infinity, integers beyond 64 bits and compound map keys.
    pub fn from_json<T: Serialize + ?Sized>(value: &T) -> Result<Value, Error> {
        Value::decode(&to_bytes(value)?)
    }
}

pub(crate) fn to_bytes<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, Error> {
    let mut encoder = Encoder { out: ByteBuf::with_capacity(128), depth: 0 };
    value.serialize(&mut encoder).map_err(<Error as ser::Error>::custom)?;
    Ok(encoder.out.into_vec())
}

impl ser::Error for Error {
    fn custom<T: Display>(message: T) -> Self {
        Error::NotJson(message.to_string())
    }
}

impl ser::Error for Failure {
    fn custom<T: Display>(message: T) -> Self {
        Failure::new(message)
    }
}

// The only fields of these types, with the features `arbitrary_precision` and `raw_value`. Any crate in a
// program can enable those.
const JSON_NUMBER: &str = "$serde_json::private::Number";
const JSON_RAW_VALUE: &str = "$serde_json::private::RawValue";

struct Encoder {
    out: ByteBuf,
    depth: usize,
}

#[inline]
fn write_header(out: &mut ByteBuf, is_map: bool, size: u32) {
    _ = if is_map { encode::write_map_len(out, size) } else { encode::write_array_len(out, size) };
}

impl Encoder {
    #[inline]
    fn position(&self) -> usize {
        self.out.as_slice().len()
    }

    #[inline]
    fn open(&mut self, is_map: bool, size: usize) -> Result<Compound<'_>> {
        self.depth = deeper(self.depth)?;
        let start = self.position();
        let declared = size as u32;
        write_header(&mut self.out, is_map, declared);
        Ok(Compound { header: start..self.position(), encoder: self, is_map, declared, count: 0, key: 0 })
    }

    fn variant(&mut self, name: &str) -> &mut Self {
        write_header(&mut self.out, true, 1);
        _ = encode::write_str(&mut self.out, name);
        self
    }
}

/// A list or map that is being written.
struct Compound<'a> {
    encoder: &'a mut Encoder,
    header: std::ops::Range<usize>,
    is_map: bool,
    declared: u32,
    count: u32,
    /// The position of the most recent map key.
    key: usize,
}

impl Compound<'_> {
    #[inline]
    fn item<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.count += 1;
        value.serialize(&mut *self.encoder).map_err(|failure| failure.at_index(self.count - 1))
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, key: &str, value: &T) -> Result<()> {
        self.count += 1;
        if key == JSON_NUMBER || key == JSON_RAW_VALUE {
            return self.replace_with_json(key, value);
        }
        self.encoder.serialize_str(key)?;
        value.serialize(&mut *self.encoder).map_err(|failure| failure.at_key(key))
    }

    /// Replaces one of `serde_json`'s wrapper structs with the JSON that it contains as text.
    #[cold]
    fn replace_with_json<T: Serialize + ?Sized>(&mut self, key: &str, text: &T) -> Result<()> {
        let text = Value::from_json(text).map_err(Failure::new)?;
        let text = text.as_str().unwrap_or_default();
        let encoder = &mut *self.encoder;
        encoder.out.as_mut_vec().truncate(self.header.start);
        if key == JSON_RAW_VALUE {
            serde_json::from_str::<serde_json::Value>(text).map_err(Failure::new)?.serialize(encoder)
        } else if text.contains(['.', 'e', 'E']) {
            encoder.serialize_f64(text.parse().map_err(Failure::new)?)
        } else {
            encoder.serialize_i128(text.parse().map_err(|_| build_overflow_error(text))?)
        }
    }

    #[inline]
    fn close(self) -> Result<()> {
        self.encoder.depth -= 1;
        // Iterators and flattened structs do not know their size in advance.
        if self.count != self.declared {
            let mut header = ByteBuf::new();
            write_header(&mut header, self.is_map, self.count);
            self.encoder.out.as_mut_vec().splice(self.header, header.into_vec());
        }
        Ok(())
    }
}

macro_rules! scalars {
    ($($method:ident($kind:ty) $write:ident),*) => {$(
        #[inline]
        fn $method(self, value: $kind) -> Result<()> {
            _ = encode::$write(&mut self.out, value.into());
            Ok(())
        }
    )*};
}

fn build_overflow_error(number: impl Display) -> Failure {
    Failure::new(format_args!("{number} does not fit in 64 bits; use a Decimal or a string"))
}

type Name = &'static str;

impl<'a> Serializer for &'a mut Encoder {
    type Ok = ();
    type Error = Failure;
    type SerializeSeq = Compound<'a>;
    type SerializeTuple = Compound<'a>;
    type SerializeTupleStruct = Compound<'a>;
    type SerializeTupleVariant = Compound<'a>;
    type SerializeMap = Compound<'a>;
    type SerializeStruct = Compound<'a>;
    type SerializeStructVariant = Compound<'a>;

    scalars! {
        serialize_bool(bool) write_bool, serialize_str(&str) write_str,
        serialize_i8(i8) write_sint, serialize_i16(i16) write_sint,
        serialize_i32(i32) write_sint, serialize_i64(i64) write_sint,
        serialize_u8(u8) write_uint, serialize_u16(u16) write_uint,
        serialize_u32(u32) write_uint, serialize_u64(u64) write_uint
    }

    fn serialize_i128(self, v: i128) -> Result<()> {
        match u64::try_from(v) {
            Ok(v) => self.serialize_u64(v),
            Err(_) => self.serialize_i64(v.try_into().map_err(|_| build_overflow_error(v))?),
        }
    }
    fn serialize_u128(self, v: u128) -> Result<()> {
        self.serialize_u64(v.try_into().map_err(|_| build_overflow_error(v))?)
    }
    fn serialize_f32(self, v: f32) -> Result<()> {
        // Widening would turn 19.99 into 19.989999771118164.
        let shortest = serde_json::to_string(&v).ok().and_then(|text| text.parse().ok());
        self.serialize_f64(shortest.unwrap_or(v.into()))
    }
    #[inline]
    fn serialize_f64(self, v: f64) -> Result<()> {
        if !v.is_finite() {
            return Err(Failure::new(format_args!("expected a finite number, got {v}")));
        }
        _ = encode::write_f64(&mut self.out, v);
        Ok(())
    }
    fn serialize_char(self, v: char) -> Result<()> {
        self.serialize_str(v.encode_utf8(&mut [0; 4]))
    }
    fn serialize_bytes(self, v: &[u8]) -> Result<()> {
        self.collect_seq(v)
    }
    #[inline]
    fn serialize_none(self) -> Result<()> {
        _ = encode::write_nil(&mut self.out);
        Ok(())
    }
    fn serialize_some<T: Serialize + ?Sized>(self, v: &T) -> Result<()> {
        v.serialize(self)
    }
    fn serialize_unit(self) -> Result<()> {
        self.serialize_none()
    }
    fn serialize_unit_struct(self, _: Name) -> Result<()> {
        self.serialize_none()
    }
    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> Result<()> {
        self.serialize_str(variant)
    }
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, v: &T) -> Result<()> {
        v.serialize(self)
    }
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        name: Name,
        v: &T,
    ) -> Result<()> {
        let mut map = self.open(true, 1)?;
        map.field(name, v)?;
        map.close()
    }
    #[inline]
    fn serialize_seq(self, len: Option<usize>) -> Result<Compound<'a>> {
        self.open(false, len.unwrap_or(0))
    }
    fn serialize_tuple(self, len: usize) -> Result<Compound<'a>> {
        self.open(false, len)
    }
    fn serialize_tuple_struct(self, _: Name, len: usize) -> Result<Compound<'a>> {
        self.open(false, len)
    }
    fn serialize_tuple_variant(self, _: Name, _: u32, name: Name, len: usize) -> Result<Compound<'a>> {
        self.variant(name).open(false, len)
    }
    fn serialize_map(self, len: Option<usize>) -> Result<Compound<'a>> {
        self.open(true, len.unwrap_or(0))
    }
    #[inline]
    fn serialize_struct(self, _: Name, len: usize) -> Result<Compound<'a>> {
        self.open(true, len)
    }
    fn serialize_struct_variant(self, _: Name, _: u32, name: Name, len: usize) -> Result<Compound<'a>> {
        self.variant(name).open(true, len)
    }
}

macro_rules! compounds {
    ($($kind:ident::$method:ident => $add:ident($($key:ident)?)),*) => {$(
        impl ser::$kind for Compound<'_> {
            type Ok = ();
            type Error = Failure;
            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($key: Name,)? value: &T) -> Result<()> {
                self.$add($($key,)? value)
            }
            #[inline]
            fn end(self) -> Result<()> {
                self.close()
            }
        }
    )*};
}

compounds! {
    SerializeSeq::serialize_element => item(),
    SerializeTuple::serialize_element => item(),
    SerializeTupleStruct::serialize_field => item(),
    SerializeTupleVariant::serialize_field => item(),
    SerializeStruct::serialize_field => field(key),
    SerializeStructVariant::serialize_field => field(key)
}

impl ser::SerializeMap for Compound<'_> {
    type Ok = ();
    type Error = Failure;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.key = self.encoder.position();
        key.serialize(&mut *self.encoder)?;
        let text = match Reader(&self.encoder.out.as_slice()[self.key..]).token()? {
            Token::Str(_) => return Ok(()),
            Token::Bool(flag) => flag.to_string(),
            Token::Int(number) => number.to_string(),
            Token::UInt(number) => number.to_string(),
            Token::Float(number) => format!("{number:?}"),
            _ => return Err(Failure::new("map keys must be strings, numbers or booleans")),
        };
        self.encoder.out.as_mut_vec().truncate(self.key);
        self.encoder.serialize_str(&text)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.count += 1;
        let result = value.serialize(&mut *self.encoder);
        result.map_err(|failure| failure.at_encoded_key(&self.encoder.out.as_slice()[self.key..]))
    }

    fn end(self) -> Result<()> {
        self.close()
    }
}
