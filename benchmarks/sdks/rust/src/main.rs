//! Reads and writes records once, through the SDK or rmp-serde, and returns the CPU time of each step.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use airflow_handoff_sdk::{Context, TaskResult, Tasks};
use chrono::{DateTime, Utc};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(PartialEq, Serialize, Deserialize)]
struct Row {
    id: i64,
    customer: String,
    amount: f64,
    quantity: i64,
    paid: bool,
    note: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Order {
    id: i64,
    placed_at: DateTime<Utc>,
    paid_at: Option<DateTime<Utc>>,
    labels: BTreeMap<String, String>,
    lines: Vec<Row>,
}

#[derive(Serialize, Deserialize)]
struct Body<T> {
    value: Vec<T>,
}

type Times = BTreeMap<&'static str, f64>;

fn cpu_ms() -> f64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid.
    unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &mut time) };
    time.tv_sec as f64 * 1e3 + time.tv_nsec as f64 / 1e6
}

fn timed<T>(times: &mut Times, name: &'static str, step: impl FnOnce() -> T) -> T {
    let start = cpu_ms();
    let result = step();
    times.insert(name, cpu_ms() - start);
    result
}

fn exchange(mut peer: &TcpStream, request: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut size = (request.len() as u32).to_be_bytes();
    peer.write_all(&size)?;
    peer.write_all(request)?;
    peer.read_exact(&mut size)?;
    let size = u32::from_be_bytes(size);
    let mut reply = Vec::with_capacity(size as usize);
    peer.take(size.into()).read_to_end(&mut reply)?;
    Ok(reply)
}

fn transfer<T: Serialize + DeserializeOwned>(ctx: &Context) -> TaskResult<Times> {
    let peer = TcpStream::connect(std::env::var("HANDOFF_PEER")?)?;
    peer.set_nodelay(true)?;
    let (mut times, get) = (Times::new(), rmp_serde::to_vec(&(1, "GetXCom"))?);
    if std::env::var("HANDOFF_SIDE")? == "sdk" {
        let records: Vec<T> = timed(&mut times, "read", || ctx.xcom("records").get())?.ok_or("no records")?;
        timed(&mut times, "write", || ctx.push("records", &records))?;
        return Ok(times);
    }
    let read = || -> TaskResult<(i64, Body<T>)> { Ok(rmp_serde::from_slice(&exchange(&peer, &get)?)?) };
    let frame = timed(&mut times, "read", read)?;
    let write = || -> TaskResult<_> { Ok(exchange(&peer, &rmp_serde::to_vec_named(&frame)?)?) };
    timed(&mut times, "write", write)?;
    Ok(times)
}

fn main() -> std::process::ExitCode {
    Tasks::new().task("dag", "rows", transfer::<Row>).task("dag", "orders", transfer::<Order>).run()
}
