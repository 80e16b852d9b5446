//! Reads and writes rows through the SDK and through rmp-serde, and returns the CPU time of each step.

use std::io::{Read, Write};
use std::net::TcpStream;

use airflow_handoff_sdk::{Context, TaskResult, Tasks};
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
struct Body {
    value: Vec<Row>,
}

type Times = std::collections::BTreeMap<&'static str, Vec<f64>>;

fn cpu_ms() -> f64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid.
    unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &mut time) };
    time.tv_sec as f64 * 1e3 + time.tv_nsec as f64 / 1e6
}

fn timed<T>(times: &mut Times, name: &'static str, step: impl FnOnce() -> T) -> T {
    let start = cpu_ms();
    let result = step();
    times.entry(name).or_default().push(cpu_ms() - start);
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

fn rows(ctx: &Context) -> TaskResult<Times> {
    let peer = TcpStream::connect(std::env::var("HANDOFF_PEER")?)?;
    peer.set_nodelay(true)?;
    let (mut times, get) = (Times::new(), rmp_serde::to_vec(&(1, "GetXCom"))?);
    for _ in 0..std::env::var("HANDOFF_ROUNDS")?.parse::<u32>()? {
        {
            let rows: Vec<Row> = timed(&mut times, "read_sdk", || ctx.xcom("rows").get())?.ok_or("no rows")?;
            timed(&mut times, "write_sdk", || ctx.push("rows", &rows))?;
        }
        let reply = timed(&mut times, "read_socket", || exchange(&peer, &get))?;
        let frame: (i64, Body) = timed(&mut times, "read_library", move || rmp_serde::from_slice(&reply))?;
        let request = timed(&mut times, "write_library", || rmp_serde::to_vec_named(&frame))?;
        timed(&mut times, "write_socket", || exchange(&peer, &{ request }))?;
    }
    Ok(times)
}

fn main() -> std::process::ExitCode {
    Tasks::new().task("dag", "rows", rows).run()
}
