//! The part of the proxy: how many answers of a synchronous back end reach 64 connections,
//! straight, through nginx, through two [`bare`] proxies and through ours.
//!
//! The back end is Python with a thread for each connection, as those are for whom the proxy is.
//! All ways have their turns, again and again, so that whatever else the machine does meets
//! them alike.

pub(crate) mod bare;

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use testkit::process::free_tcp_port;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::peers::programs;
use crate::peers::servers::{self, Running};
use crate::push;
use crate::report::{Figure, Section};
use crate::web::Ours;

const CONNECTIONS: usize = 64;
const TURN: Duration = Duration::from_secs(1);
/// A page that a site renders.
const PAGE_BYTES: usize = 2_000;

/// Measures all ways in `turns` turns each.
pub(crate) async fn forward(
    binary: &Path,
    turns: u32,
    progress: &dyn Fn(&str),
) -> anyhow::Result<Section> {
    let scratch = TempDir::new()?;
    let back_end = servers::python(scratch.path(), PAGE_BYTES)?;
    let nginx = servers::nginx(&programs(), scratch.path(), back_end.address())?;
    let ours = Ours::in_front_of(binary, false, back_end.address())?;
    let bare = start_bare(scratch.path(), back_end.address(), &[])?;
    let pooled = start_bare(scratch.path(), back_end.address(), &["--pooled"])?;
    let ways = [
        (back_end.address(), Vec::new()),
        (nginx.address(), nginx.pids()?),
        (bare.address(), bare.pids()?),
        (pooled.address(), pooled.pids()?),
        (ours.front, Vec::from_iter(ours.server.pid())),
    ];
    let mut totals = [(0, Duration::ZERO); 5];
    for turn in 0..turns {
        progress(&format!("turn {} of {turns}", turn + 1));
        for ((address, pids), (responses, cpu)) in ways.iter().zip(&mut totals) {
            let before = push::cpu(pids)?;
            *responses += ask(*address).await?;
            *cpu += push::cpu(pids)?.saturating_sub(before);
        }
    }
    let rates = totals.map(|(responses, _)| responses as f64 / f64::from(turns));
    let micros = totals.map(|(responses, cpu)| cpu.as_secs_f64() * 1e6 / responses as f64);
    let [straight, nginx, bare, pooled, ours] = rates;
    let [_, nginx_micros, bare_micros, pooled_micros, our_micros] = micros;
    let a_second = |name, count| Figure::new(name, "1/s", count).larger_is_better();
    let cpu = |name| Figure::new(name, "µs", our_micros);
    Ok(Section {
        title: "A back end behind the proxy",
        file: "proxy",
        figures: vec![
            a_second("answers straight from the back end", straight),
            a_second("through nginx", nginx),
            a_second("through hyper alone", bare),
            a_second("through hyper with a pool", pooled),
            a_second("through Tidings", ours).aim(nginx),
            cpu("CPU per request, beside nginx").floor(nginx_micros),
            cpu("CPU per request, beside hyper alone").floor(bare_micros),
            cpu("CPU per request, beside hyper with a pool").floor(pooled_micros),
        ],
    })
}

fn start_bare(directory: &Path, back_end: SocketAddr, flags: &[&str]) -> anyhow::Result<Running> {
    let address = free_tcp_port();
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["bare-proxy", &address.to_string(), &back_end.to_string()]);
    command.args(flags);
    let log = directory.join(format!("bare-{}.log", address.port()));
    Running::start(vec![command], &log, address, address)
}

/// Has every connection ask again as soon as it is answered, for a turn; gives the answers.
async fn ask(server: SocketAddr) -> anyhow::Result<u64> {
    let answers = Arc::new(AtomicU64::new(0));
    let end = Instant::now() + TURN;
    let mut asking = JoinSet::new();
    for _ in 0..CONNECTIONS {
        let answers = answers.clone();
        asking.spawn(async move {
            let mut socket = TcpStream::connect(server).await?;
            socket.set_nodelay(true)?;
            let mut answer = Vec::with_capacity(2 * PAGE_BYTES);
            while Instant::now() < end {
                answer.clear();
                timeout(TURN * 10, ask_once(&mut socket, &mut answer)).await??;
                answers.fetch_add(1, Ordering::Relaxed);
            }
            anyhow::Ok(())
        });
    }
    while let Some(asked) = asking.join_next().await {
        asked??;
    }
    Ok(answers.load(Ordering::Relaxed))
}

async fn ask_once(socket: &mut TcpStream, answer: &mut Vec<u8>) -> anyhow::Result<()> {
    const REQUEST: &[u8] = b"GET /page HTTP/1.1\r\nHost: localhost\r\n\r\n";
    socket.write_all(REQUEST).await?;
    loop {
        ensure!(
            socket.read_buf(answer).await? > 0,
            "a connection was closed"
        );
        if let Some(end) = memchr::memmem::find(answer, b"\r\n\r\n")
            && answer.len() >= end + 4 + PAGE_BYTES
        {
            let status = answer.get(9..12).context("a status")?;
            ensure!(status == b"200", "answered {}", status.escape_ascii());
            return Ok(());
        }
    }
}
