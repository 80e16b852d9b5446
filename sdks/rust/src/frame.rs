use std::io::Read;
use std::ops::Range;

use crate::error::Error;
use crate::msgpack::{Failure, Reader, Token};
use crate::value::Value;

/// A received `[id, body, error]` frame. The body stays encoded until the caller provides its type.
#[derive(Default)]
pub(crate) struct Frame {
    pub(crate) id: i64,
    /// The error response, whether it was sent as the body or as the third element.
    pub(crate) error: Value,
    bytes: Vec<u8>,
    body: Range<usize>,
    payload: Range<usize>,
}

impl Frame {
    pub(crate) fn read(reader: &mut impl Read) -> Result<Frame, Error> {
        let lost = |error: std::io::Error| Error::Lost(error.to_string());
        let mut size = [0; 4];
        reader.read_exact(&mut size).map_err(lost)?;
        let size = u64::from(u32::from_be_bytes(size));
        // The declared size is not trusted: beyond this capacity, the buffer grows as data arrives.
        let mut bytes = Vec::with_capacity(size.min(1 << 26) as usize);
        if reader.take(size).read_to_end(&mut bytes).map_err(lost)? as u64 != size {
            return Err(Error::Lost("the connection was closed in the middle of a frame".into()));
        }
        let frame = Frame::parse(&bytes).map_err(|failure| Error::Wire(failure.to_string()))?;
        Ok(Frame { bytes, ..frame })
    }

    fn parse(bytes: &[u8]) -> Result<Frame, Failure> {
        let invalid = || Failure::new("expected [id, body, error]");
        let offset = |reader: Reader<'_>| bytes.len() - reader.0.len();
        let mut reader = Reader(bytes);
        let Token::Array(parts @ 2..) = reader.token()? else { return Err(invalid()) };
        let mut frame = Frame { id: reader.value(0)?.as_i64().ok_or_else(invalid)?, ..Frame::default() };
        let body = reader;
        let fields = match reader.token()? {
            Token::Map(size) => size,
            Token::Nil => 0,
            _ => return Err(invalid()),
        };
        for _ in 0..fields {
            let name = reader.string()?;
            let start = offset(reader);
            let value = reader.skip()?;
            match name {
                "value" | "root" => frame.payload = start..offset(reader),
                "type" if matches!(Reader(value).string(), Ok("ErrorResponse")) => {
                    frame.error = { body }.value(0)?
                }
                _ => {}
            }
        }
        frame.body = offset(body)..offset(reader);
        for part in 2..parts {
            let value = reader.value(0)?;
            if part == 2 && !value.is_nil() {
                frame.error = value;
            }
        }
        reader.finish().map(|()| frame)
    }

    pub(crate) fn body(&self) -> &[u8] {
        &self.bytes[self.body.clone()]
    }

    /// Returns the user data in an XCom or state reply.
    pub(crate) fn payload(&self) -> &[u8] {
        const NULL: &[u8] = &[0xc0];
        if self.payload.is_empty() {
            return NULL;
        }
        &self.bytes[self.payload.clone()]
    }
}
