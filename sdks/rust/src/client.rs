use std::collections::HashMap;
use std::io::{BufReader, Write};
use std::net::TcpStream;
use std::sync::{Condvar, Mutex, MutexGuard};

use serde::de::DeserializeOwned;

use crate::de::{Mode, from_bytes};
use crate::error::Error;
use crate::frame::Frame;
use crate::messages::Request;
use crate::ser::to_bytes;
use crate::value::Value;

const BUFFER_SIZE: usize = 1 << 16;

/// The connection to the supervisor. Threads can send requests concurrently; replies are matched by ID.
pub struct Client {
    writer: Mutex<Writer>,
    reader: Mutex<BufReader<TcpStream>>,
    waiting: Mutex<Waiting>,
    arrived: Condvar,
}

struct Writer {
    stream: std::io::BufWriter<TcpStream>,
    last_id: i64,
    /// The encoded trace context, or empty.
    carrier: Vec<u8>,
}

#[derive(Default)]
struct Waiting {
    replies: HashMap<i64, Option<Frame>>,
    reading: bool,
    broken: Option<Error>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic cannot leave the data behind these locks inconsistent.
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

impl Client {
    pub(crate) fn new(stream: TcpStream) -> std::io::Result<Client> {
        stream.set_nodelay(true)?;
        let reader = BufReader::with_capacity(BUFFER_SIZE, stream.try_clone()?);
        // The supervisor's first frame has ID 0, so request IDs start at 1.
        let writer = Writer { stream: std::io::BufWriter::new(stream), last_id: 0, carrier: Vec::new() };
        Ok(Client {
            writer: Mutex::new(writer),
            reader: Mutex::new(reader),
            waiting: Mutex::default(),
            arrived: Condvar::new(),
        })
    }

    /// Returns the first frame, which the supervisor sends without a request.
    pub(crate) fn read_first(&self) -> Result<Frame, Error> {
        Frame::read(&mut *lock(&self.reader))
    }

    /// Attaches an encoded trace context to all later requests.
    pub(crate) fn set_carrier(&self, carrier: Vec<u8>) {
        lock(&self.writer).carrier = carrier;
    }

    /// Sends a request and returns the body of the reply, or [`Value::Nil`] if it is empty.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] for an error response, and [`Error::Lost`] if the connection is closed.
    pub fn request<R: Request>(&self, request: &R) -> Result<Value, Error> {
        Value::decode(self.fetch(request)?.body())
    }

    /// Sends a request and deserializes the reply.
    ///
    /// # Errors
    /// Returns [`Error::Mismatch`] if the reply has another type. See also [`Client::request`].
    pub fn ask<R: Request, A: DeserializeOwned>(&self, request: &R) -> Result<A, Error> {
        from_bytes(self.fetch(request)?.body(), Mode::Typed)
    }

    pub(crate) fn fetch<R: Request>(&self, request: &R) -> Result<Frame, Error> {
        self.call(R::TYPE, [&to_bytes(request)?, &[]])
    }

    /// Sends a request with an already encoded `value` field, without copying that value.
    pub(crate) fn store<R: Request>(&self, request: &R, value: &[u8]) -> Result<(), Error> {
        let Value::Map(mut fields) = Value::from_json(request)? else { unreachable!("requests are structs") };
        // Move the field to the end, and replace its one-byte null.
        fields.retain(|(name, _)| name.as_str() != Some("value"));
        fields.push(("value".into(), Value::Nil));
        let head = Value::Map(fields).to_bytes();
        self.call(R::TYPE, [&head[..head.len() - 1], value]).map(drop)
    }

    fn call(&self, request: &'static str, body: [&[u8]; 2]) -> Result<Frame, Error> {
        let frame = self.receive(self.send(body)?)?;
        let detail = match &frame.error {
            Value::Nil => return Ok(frame),
            Value::Map(_) => frame.error.get("detail").cloned().unwrap_or_default(),
            other => other.clone(),
        };
        let code = frame.error.get("error").and_then(Value::as_str).unwrap_or("GENERIC_ERROR").to_owned();
        Err(Error::Refused { request, code, detail })
    }

    fn receive(&self, id: i64) -> Result<Frame, Error> {
        let mut waiting = lock(&self.waiting);
        loop {
            if let Some(Some(_)) = waiting.replies.get(&id) {
                return Ok(waiting.replies.remove(&id).flatten().expect("checked under the same lock"));
            }
            if let Some(broken) = &waiting.broken {
                return Err(broken.clone());
            }
            if waiting.reading {
                waiting = self.arrived.wait(waiting).unwrap_or_else(std::sync::PoisonError::into_inner);
                continue;
            }
            waiting.reading = true;
            drop(waiting);
            let read = Frame::read(&mut *lock(&self.reader));
            waiting = lock(&self.waiting);
            waiting.reading = false;
            match read {
                Ok(frame) => {
                    if let Some(slot) = waiting.replies.get_mut(&frame.id) {
                        *slot = Some(frame);
                    }
                }
                Err(error) => waiting.broken = Some(error),
            }
            self.arrived.notify_all();
        }
    }

    fn send(&self, body: [&[u8]; 2]) -> Result<i64, Error> {
        let Writer { stream, last_id, carrier } = &mut *lock(&self.writer);
        *last_id += 1;
        let mut head = Vec::with_capacity(10);
        _ = rmp::encode::write_array_len(&mut head, if carrier.is_empty() { 2 } else { 3 });
        Value::Int(*last_id).encode(&mut head);
        let size = head.len() + body[0].len() + body[1].len() + carrier.len();
        let size = u32::try_from(size)
            .map_err(|_| Error::Wire(format!("a frame of {size} bytes exceeds the limit of 4 GiB")))?;
        lock(&self.waiting).replies.insert(*last_id, None);
        let parts: [&[u8]; 5] = [&size.to_be_bytes(), &head, body[0], body[1], carrier];
        let sent = parts.iter().try_for_each(|part| stream.write_all(part)).and_then(|()| stream.flush());
        sent.map(|()| *last_id).map_err(|error| Error::Lost(error.to_string()))
    }
}
