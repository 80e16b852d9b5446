//! Write Apache Airflow tasks and Dags in Rust. See the README for a quick start.
//!
//! A program registers its tasks and then calls [`Tasks::run`]:
//!
//! ```no_run
//! use airflow_handoff_sdk::{Context, TaskResult, Tasks};
//!
//! fn extract(ctx: &Context) -> TaskResult<Vec<i64>> {
//!     tracing::info!(run = ctx.run_id(), "extracting");
//!     Ok(vec![1, 2, 3])
//! }
//!
//! fn main() -> std::process::ExitCode {
//!     Tasks::new().task("numbers", "extract", extract).run()
//! }
//! ```
//!
//! Airflow starts the program with `--comm=HOST:PORT --logs=HOST:PORT`, one process for each try.
#![deny(unsafe_code)]
#![warn(missing_docs)]
// Messages are built with `..Default::default()`, even if all of their fields are set.
#![allow(clippy::needless_update)]

mod approval;
mod args;
mod assets;
mod cancel;
mod client;
mod context;
mod dag;
mod de;
mod envelope;
mod error;
mod execute;
mod form;
mod frame;
mod handler;
mod human;
mod interop;
mod json;
pub mod logs;
#[rustfmt::skip]
pub mod messages;
mod msgpack;
#[rustfmt::skip]
mod options;
mod outcome;
mod plan;
pub mod python;
mod replay;
mod revive;
mod ser;
#[rustfmt::skip]
mod fragments;
mod tasks;
pub mod testing;
mod time;
pub mod value;
mod when;
mod zone;

pub use approval::{ApprovalPolicy, EscalationStep, Notifier};
pub use assets::{AssetEvents, AssetRef, AssetStore, Emission};
pub use cancel::{CancellationToken, Cancelled};
pub use client::Client;
pub use context::{Context, Downstream, TaskStore, XCom};
pub use dag::{Argument, Dag, DagTask, Group, Schedule};
pub use error::Error;
pub use handler::{Fallible, Handler};
pub use human::{Answer, Field, Question};
pub use outcome::{Decision, Defer, HumanTimeout, TaskError, TaskResult, TriggerFailed};
pub use tasks::Tasks;
pub use value::Value;
pub use when::When;

/// An Airflow connection. Fields that are not set are `None`.
pub type Connection = messages::ConnectionResult;

/// The result of a request to the supervisor.
pub type Result<T> = std::result::Result<T, Error>;

/// Compiles the examples in the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
