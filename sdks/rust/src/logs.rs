//! Sends the records of the `tracing` and `log` crates to the task log.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt::{self, Write as _};
use std::io::Write as _;
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::value::{Value, quote, write_json};

// Airflow 3.3's log reader uses these names itself, and the supervisor crashes if a field has one of them.
const RESERVED: [&str; 9] =
    ["event", "level", "logger", "timestamp", "msg", "target", "self", "method_name", "positional_args"];

enum Sink {
    /// The socket is not connected yet.
    Buffered(Vec<u8>),
    /// The socket is connected.
    Socket(TcpStream),
    /// The socket is unavailable. The supervisor also reads stderr.
    Stderr,
}

static SINK: Mutex<Sink> = Mutex::new(Sink::Buffered(Vec::new()));

fn lock_sink() -> MutexGuard<'static, Sink> {
    SINK.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts to collect `tracing` records, which are buffered until the log socket is connected.
///
/// Does nothing if the program has set its own global subscriber.
pub fn install() {
    let _ = tracing::subscriber::set_global_default(TaskLog::from_environment());
}

pub(crate) fn connect(stream: TcpStream) {
    // This is as late as possible, because `env_logger::init` panics if a logger is already set.
    let logger = TaskLog::from_environment();
    let lowest = logger.thresholds.lowest();
    if log::set_boxed_logger(Box::new(logger)).is_ok() {
        let enabled = log::Level::iter().filter(|level| get_level_number(&tracing_level(*level)) >= lowest);
        log::set_max_level(enabled.last().map_or(log::LevelFilter::Off, |level| level.to_level_filter()));
    }
    let mut sink = lock_sink();
    if let Sink::Buffered(lines) = std::mem::replace(&mut *sink, Sink::Socket(stream))
        && !lines.is_empty()
    {
        send(&mut sink, &lines);
    }
}

pub(crate) fn fall_back_to_stderr() {
    let mut sink = lock_sink();
    if let Sink::Buffered(lines) = std::mem::replace(&mut *sink, Sink::Stderr) {
        send(&mut sink, &lines);
    }
}

fn send(sink: &mut Sink, line: &[u8]) {
    match sink {
        Sink::Buffered(lines) => lines.extend(line),
        Sink::Socket(stream) => {
            if stream.write_all(line).is_err() {
                *sink = Sink::Stderr;
                let _ = std::io::stderr().write_all(line);
            }
        }
        Sink::Stderr => {
            let _ = std::io::stderr().write_all(line);
        }
    }
}

/// The log levels that are configured in Airflow.
#[derive(Debug, PartialEq)]
pub struct Thresholds {
    overall: u8,
    single: Vec<(String, u8)>,
}

impl Thresholds {
    /// Parses the values of `AIRFLOW__LOGGING__LOGGING_LEVEL` and `AIRFLOW__LOGGING__NAMESPACE_LEVELS`.
    ///
    /// Invalid entries are ignored.
    pub fn new(level: &str, namespaces: &str) -> Thresholds {
        let mut single: Vec<(String, u8)> = namespaces
            .split(|c: char| c == ',' || c.is_whitespace())
            .filter_map(|item| item.split_once('='))
            .filter_map(|(name, level)| Some((name.replace("::", "."), parse_level(level)?)))
            .collect();
        // The longest name that matches decides.
        single.sort_by_key(|(name, _)| std::cmp::Reverse(name.len()));
        Thresholds { overall: parse_level(level).unwrap_or(20), single }
    }

    /// Returns whether a level is enabled for a target.
    pub fn wants(&self, target: &str, level: &Level) -> bool {
        let number = get_level_number(level);
        let target = if self.single.is_empty() { String::new() } else { target.replace("::", ".") };
        let least = self.single.iter().find(|(name, _)| {
            target.strip_prefix(name.as_str()).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        });
        number >= least.map_or(self.overall, |(_, least)| *least)
    }

    fn lowest(&self) -> u8 {
        self.single.iter().map(|(_, level)| *level).chain([self.overall]).min().unwrap_or(0)
    }
}

fn parse_level(text: &str) -> Option<u8> {
    match text.trim().to_ascii_lowercase().as_str() {
        "critical" | "fatal" => Some(50),
        "error" => Some(40),
        "warning" | "warn" => Some(30),
        "info" => Some(20),
        "debug" => Some(10),
        "notset" => Some(0),
        other => other.parse().ok(),
    }
}

fn get_level_number(level: &Level) -> u8 {
    match *level {
        Level::ERROR => 40,
        Level::WARN => 30,
        Level::INFO => 20,
        Level::DEBUG => 10,
        Level::TRACE => 5,
    }
}

fn get_level_name(level: &Level) -> &'static str {
    match *level {
        Level::ERROR => "error",
        Level::WARN => "warning",
        Level::INFO => "info",
        _ => "debug",
    }
}

struct Span {
    name: &'static str,
    fields: String,
    handles: usize,
}

struct TaskLog {
    thresholds: Thresholds,
    spans: OnceLock<Mutex<HashMap<u64, Span>>>,
    last_span: AtomicU64,
}

thread_local! {
    static ENTERED: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
}

impl TaskLog {
    fn from_environment() -> TaskLog {
        let read = |name: &str| std::env::var(name).unwrap_or_default();
        let level = read("AIRFLOW__LOGGING__LOGGING_LEVEL");
        let thresholds = Thresholds::new(&level, &read("AIRFLOW__LOGGING__NAMESPACE_LEVELS"));
        TaskLog { thresholds, spans: OnceLock::new(), last_span: AtomicU64::new(0) }
    }

    fn spans(&self) -> MutexGuard<'_, HashMap<u64, Span>> {
        self.spans.get_or_init(Mutex::default).lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn emit(&self, target: &str, level: &Level, fields: &Fields) {
        let mut line = String::with_capacity(160);
        let _ = write!(
            line,
            "{{\"timestamp\":\"{}\",\"level\":\"{}\"",
            crate::time::now(),
            get_level_name(level)
        );
        line += ",\"logger\":";
        quote(target, &mut line);
        line += ",\"event\":";
        quote(&fields.message, &mut line);
        let entered = ENTERED.try_with(|entered| entered.borrow().clone()).unwrap_or_default();
        let spans = self.spans();
        let inside: Vec<&Span> = entered.iter().filter_map(|id| spans.get(id)).collect();
        if !inside.is_empty() {
            let names: Vec<&str> = inside.iter().map(|span| span.name).collect();
            line += ",\"span\":";
            quote(&names.join(":"), &mut line);
            inside.iter().for_each(|span| line += &span.fields);
        }
        drop(spans);
        line += &fields.text;
        line += "}\n";
        send(&mut lock_sink(), line.as_bytes());
    }
}

fn tracing_level(level: log::Level) -> Level {
    match level {
        log::Level::Error => Level::ERROR,
        log::Level::Warn => Level::WARN,
        log::Level::Info => Level::INFO,
        log::Level::Debug => Level::DEBUG,
        log::Level::Trace => Level::TRACE,
    }
}

impl log::Log for TaskLog {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        self.thresholds.wants(metadata.target(), &tracing_level(metadata.level()))
    }

    fn log(&self, record: &log::Record<'_>) {
        if log::Log::enabled(self, record.metadata()) {
            let mut fields = Fields { message: record.args().to_string(), ..Fields::default() };
            let _ = record.key_values().visit(&mut fields);
            self.emit(record.target(), &tracing_level(record.level()), &fields);
        }
    }

    fn flush(&self) {}
}

impl Subscriber for TaskLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.thresholds.wants(metadata.target(), metadata.level())
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(match self.thresholds.lowest() {
            0..=5 => LevelFilter::TRACE,
            6..=10 => LevelFilter::DEBUG,
            11..=20 => LevelFilter::INFO,
            21..=30 => LevelFilter::WARN,
            31..=40 => LevelFilter::ERROR,
            _ => LevelFilter::OFF,
        })
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let id = self.last_span.fetch_add(1, Ordering::Relaxed) + 1;
        let mut fields = Fields::default();
        span.record(&mut fields);
        let new_span = Span { name: span.metadata().name(), fields: fields.text, handles: 1 };
        self.spans().insert(id, new_span);
        Id::from_u64(id)
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        let mut fields = Fields::default();
        values.record(&mut fields);
        if let Some(span) = self.spans().get_mut(&span.into_u64()) {
            span.fields += &fields.text;
        }
    }

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let mut fields = Fields::default();
        event.record(&mut fields);
        self.emit(metadata.target(), metadata.level(), &fields);
    }

    fn enter(&self, span: &Id) {
        ENTERED.with(|entered| entered.borrow_mut().push(span.into_u64()));
    }

    fn exit(&self, span: &Id) {
        ENTERED.with(|entered| {
            let mut entered = entered.borrow_mut();
            if let Some(index) = entered.iter().rposition(|id| *id == span.into_u64()) {
                entered.remove(index);
            }
        });
    }

    fn clone_span(&self, id: &Id) -> Id {
        if let Some(span) = self.spans().get_mut(&id.into_u64()) {
            span.handles += 1;
        }
        id.clone()
    }

    fn try_close(&self, id: Id) -> bool {
        let mut spans = self.spans();
        let Some(span) = spans.get_mut(&id.into_u64()) else { return false };
        span.handles -= 1;
        let closed = span.handles == 0;
        if closed {
            spans.remove(&id.into_u64());
        }
        closed
    }
}

/// Collects fields as members of a JSON object, each preceded by a comma.
#[derive(Default)]
struct Fields {
    text: String,
    message: String,
}

impl Fields {
    fn key(&mut self, name: &str) {
        self.text.push(',');
        if RESERVED.contains(&name) {
            quote(&format!("{name}_"), &mut self.text);
        } else {
            quote(name, &mut self.text);
        }
        self.text.push(':');
    }

    fn put(&mut self, name: impl AsRef<str>, value: &Value) {
        self.key(name.as_ref());
        write_json(value, &mut self.text);
    }
}

impl log::kv::VisitSource<'_> for Fields {
    fn visit_pair(&mut self, key: log::kv::Key<'_>, value: log::kv::Value<'_>) -> Result<(), log::kv::Error> {
        let number = value.to_i64().map(Value::Int).or(value.to_u64().map(Value::UInt));
        let scalar = number.or(value.to_f64().map(Value::Float)).or(value.to_bool().map(Value::Bool));
        self.put(key, &scalar.unwrap_or_else(|| value.to_string().into()));
        Ok(())
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            let _ = write!(self.message, "{value:?}");
        } else {
            self.put(field, &format!("{value:?}").into());
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            self.message += value;
        } else {
            self.put(field, &value.into());
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, &value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, &Value::UInt(value));
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, &Value::Float(value));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, &value.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_name_that_matches_decides() {
        let thresholds = Thresholds::new("INFO", "noisy=ERROR, noisy::part=debug nonsense x=");
        assert!(!thresholds.wants("other", &Level::DEBUG));
        assert!(thresholds.wants("other", &Level::INFO));
        assert!(!thresholds.wants("noisy::else", &Level::WARN));
        assert!(thresholds.wants("noisy::part::deep", &Level::DEBUG));
        assert!(thresholds.wants("noisyneighbour", &Level::INFO));
        assert_eq!(Thresholds::new("bogus", ""), Thresholds { overall: 20, single: Vec::new() });
    }
}
