//! Connects the `rmp` crate, which reads and writes MessagePack, to [`Value`] and to this SDK's limits.

use std::fmt::{self, Display};

use rmp::encode::ByteBuf;
use rmp::{Marker, decode, encode};

use crate::error::Error;
use crate::value::Value;

const MAX_DEPTH: usize = 200;
const TIMESTAMP: i8 = -1;

/// A codec error and the path of the field that caused it. It is boxed to keep results small.
#[derive(Debug)]
pub(crate) struct Failure(Box<(String, String)>);

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

impl Failure {
    #[cold]
    pub(crate) fn new(message: impl Display) -> Failure {
        Failure(Box::new((String::new(), message.to_string())))
    }

    #[cold]
    pub(crate) fn at_key(mut self, key: &str) -> Failure {
        self.0.0.insert_str(0, &format!(".{key}"));
        self
    }

    /// Like [`at_key`](Self::at_key), for the encoded key at the start of `data`.
    #[cold]
    pub(crate) fn at_encoded_key(self, data: &[u8]) -> Failure {
        self.at_key(Reader(data).string().unwrap_or("?"))
    }

    #[cold]
    pub(crate) fn at_index(mut self, index: u32) -> Failure {
        self.0.0.insert_str(0, &format!("[{index}]"));
        self
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            (path, message) if path.is_empty() => f.write_str(message),
            (path, message) => write!(f, "${path:.200}: {message}"),
        }
    }
}

impl std::error::Error for Failure {}

#[inline]
pub(crate) fn deeper(depth: usize) -> Result<usize> {
    if depth < MAX_DEPTH {
        return Ok(depth + 1);
    }
    Err(Failure::new(format_args!("the value is nested more than {MAX_DEPTH} levels deep")))
}

/// A scalar, or the header of a list or map.
pub(crate) enum Token<'a> {
    Nil,
    Bool(bool),
    Int(i64),
    UInt(u64),
    Float(f64),
    Str(&'a [u8]),
    Bin(&'a [u8]),
    Ext(i8, &'a [u8]),
    Array(u32),
    Map(u32),
}

/// The unread part of a buffer.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

#[cold]
fn malformed<E>(_: E) -> Failure {
    Failure::new("invalid or truncated MessagePack")
}

#[inline]
pub(crate) fn utf8(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(Failure::new)
}

impl<'a> Reader<'a> {
    #[inline]
    pub(crate) fn peek(self) -> Marker {
        self.0.first().map_or(Marker::Reserved, |byte| Marker::from_u8(*byte))
    }

    #[inline]
    fn take(&mut self, size: u32) -> Result<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(size as usize).ok_or(()).map_err(malformed)?;
        self.0 = rest;
        Ok(taken)
    }

    /// Reads a token. The most common markers are handled inline.
    #[inline(always)]
    pub(crate) fn token(&mut self) -> Result<Token<'a>> {
        match self.peek() {
            Marker::FixStr(size) => Ok(Token::Str(&self.take(u32::from(size) + 1)?[1..])),
            Marker::FixPos(number) => self.take(1).map(|_| Token::UInt(number.into())),
            Marker::FixMap(size) => self.take(1).map(|_| Token::Map(size.into())),
            Marker::Null => self.take(1).map(|_| Token::Nil),
            marker @ (Marker::True | Marker::False) => {
                self.take(1).map(|_| Token::Bool(marker == Marker::True))
            }
            marker => self.read_token(marker),
        }
    }

    #[inline]
    fn read_token(&mut self, marker: Marker) -> Result<Token<'a>> {
        use Marker::*;
        let data = &mut self.0;
        Ok(match marker {
            FixPos(_) | U8 | U16 | U32 | U64 => Token::UInt(decode::read_int(data).map_err(malformed)?),
            FixNeg(_) | I8 | I16 | I32 | I64 => Token::Int(decode::read_int(data).map_err(malformed)?),
            F32 => Token::Float(decode::read_f32(data).map_err(malformed)?.into()),
            F64 => Token::Float(decode::read_f64(data).map_err(malformed)?),
            FixArray(_) | Array16 | Array32 => Token::Array(decode::read_array_len(data).map_err(malformed)?),
            FixMap(_) | Map16 | Map32 => Token::Map(decode::read_map_len(data).map_err(malformed)?),
            FixStr(_) | Str8 | Str16 | Str32 => {
                let size = decode::read_str_len(data).map_err(malformed)?;
                Token::Str(self.take(size)?)
            }
            Bin8 | Bin16 | Bin32 => {
                let size = decode::read_bin_len(data).map_err(malformed)?;
                Token::Bin(self.take(size)?)
            }
            _ => {
                let meta = decode::read_ext_meta(data).map_err(malformed)?;
                Token::Ext(meta.typeid, self.take(meta.size)?)
            }
        })
    }

    #[inline]
    pub(crate) fn string(&mut self) -> Result<&'a str> {
        match self.token()? {
            Token::Str(bytes) => utf8(bytes),
            _ => Err(Failure::new("expected a string")),
        }
    }

    /// Skips one value and returns its bytes.
    pub(crate) fn skip(&mut self) -> Result<&'a [u8]> {
        let start = self.0;
        let mut pending = 1u64;
        while pending > 0 {
            pending -= 1;
            // Every reply is skipped once to find its fields, so scalars are not decoded here.
            let size = match self.peek() {
                Marker::FixStr(size) => 1 + u32::from(size),
                Marker::Null | Marker::True | Marker::False | Marker::FixPos(_) | Marker::FixNeg(_) => 1,
                Marker::U8 | Marker::I8 => 2,
                Marker::U16 | Marker::I16 => 3,
                Marker::U32 | Marker::I32 | Marker::F32 => 5,
                Marker::U64 | Marker::I64 | Marker::F64 => 9,
                marker => {
                    match self.read_token(marker)? {
                        Token::Array(size) => pending += u64::from(size),
                        Token::Map(size) => pending += 2 * u64::from(size),
                        _ => {}
                    }
                    continue;
                }
            };
            self.take(size)?;
        }
        Ok(&start[..start.len() - self.0.len()])
    }

    pub(crate) fn value(&mut self, depth: usize) -> Result<Value> {
        Ok(match self.token()? {
            Token::Nil => Value::Nil,
            Token::Bool(flag) => Value::Bool(flag),
            Token::Int(number) => Value::Int(number),
            Token::UInt(number) => i64::try_from(number).map_or(Value::UInt(number), Value::Int),
            Token::Float(number) => Value::Float(number),
            Token::Str(bytes) => utf8(bytes)?.into(),
            Token::Bin(bytes) => Value::Bin(bytes.to_vec()),
            Token::Ext(code, bytes) => extension(code, bytes)?,
            Token::Array(size) => {
                Value::Array((0..size).map(|_| self.value(deeper(depth)?)).collect::<Result<_>>()?)
            }
            Token::Map(size) => {
                let depth = deeper(depth)?;
                Value::Map(
                    (0..size).map(|_| Ok((self.value(depth)?, self.value(depth)?))).collect::<Result<_>>()?,
                )
            }
        })
    }

    pub(crate) fn finish(self) -> Result<()> {
        match self.0.len() {
            0 => Ok(()),
            count => Err(Failure::new(format_args!("{count} trailing bytes"))),
        }
    }
}

/// Interprets an extension. `rmp` leaves the timestamp extension to its callers.
pub(crate) fn extension(code: i8, bytes: &[u8]) -> Result<Value> {
    if code != TIMESTAMP {
        return Ok(Value::Ext(code, bytes.to_vec()));
    }
    let bits = bytes.iter().fold(0, |bits, byte| bits << 8 | u128::from(*byte));
    match bytes.len() {
        4 | 8 => Ok(Value::Moment { seconds: (bits % (1 << 34)) as i64, nanos: (bits >> 34) as u32 }),
        12 => Ok(Value::Moment { seconds: bits as i64, nanos: (bits >> 64) as u32 }),
        size => Err(Failure::new(format_args!("invalid timestamp of {size} bytes"))),
    }
}

fn timestamp(seconds: i64, nanos: u32) -> Vec<u8> {
    match (u32::try_from(seconds), u64::try_from(seconds)) {
        (Ok(seconds), _) if nanos == 0 => seconds.to_be_bytes().into(),
        (_, Ok(seconds)) if seconds < 1 << 34 => (u64::from(nanos) << 34 | seconds).to_be_bytes().into(),
        _ => [&nanos.to_be_bytes()[..], &seconds.to_be_bytes()].concat(),
    }
}

impl Value {
    /// Appends the value to `out` as MessagePack.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut buffer = ByteBuf::from_vec(std::mem::take(out));
        self.write(&mut buffer);
        *out = buffer.into_vec();
    }

    /// Decodes `data`, which must contain exactly one MessagePack value.
    ///
    /// # Errors
    /// Returns [`Error::Wire`] with the offset of the invalid data.
    pub fn decode(data: &[u8]) -> Result<Value, Error> {
        let mut reader = Reader(data);
        let value = reader.value(0).and_then(|value| reader.finish().map(|()| value));
        value.map_err(|failure| Error::Wire(format!("{failure} at offset {}", data.len() - reader.0.len())))
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        bytes
    }

    // Writing to a ByteBuf cannot fail.
    fn write(&self, out: &mut ByteBuf) {
        match self {
            Value::Nil => _ = encode::write_nil(out),
            Value::Bool(flag) => _ = encode::write_bool(out, *flag),
            Value::Int(number) => _ = encode::write_sint(out, *number),
            Value::UInt(number) => _ = encode::write_uint(out, *number),
            Value::Float(number) => _ = encode::write_f64(out, *number),
            Value::Str(text) => _ = encode::write_str(out, text),
            Value::Bin(bytes) => _ = encode::write_bin(out, bytes),
            Value::Array(items) => {
                _ = encode::write_array_len(out, items.len() as u32);
                items.iter().for_each(|item| item.write(out));
            }
            Value::Map(entries) => {
                _ = encode::write_map_len(out, entries.len() as u32);
                entries.iter().flat_map(|(key, value)| [key, value]).for_each(|item| item.write(out));
            }
            Value::Moment { seconds, nanos } => Value::Ext(TIMESTAMP, timestamp(*seconds, *nanos)).write(out),
            Value::Ext(code, bytes) => {
                _ = encode::write_ext_meta(out, bytes.len() as u32, *code);
                out.as_mut_vec().extend(bytes);
            }
        }
    }
}
