//! Processes of clients that reconnect after their server is killed, and check for missed changes.

mod flock;
pub(crate) mod link;

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::usage::Usage;

use crate::spread::Spread;

pub(crate) use flock::flock;

/// A process of the harness that runs the clients of one server.
pub(crate) struct Flock {
    process: Child,
    output: BufReader<ChildStdout>,
}

impl Flock {
    /// The arguments for plain clients of `server`, whose addresses have `network` as third byte.
    pub(crate) fn arguments(server: SocketAddr, clients: usize, network: u8) -> Vec<String> {
        vec![
            "flock".to_owned(),
            server.to_string(),
            clients.to_string(),
            network.to_string(),
        ]
    }

    pub(crate) fn spawn(arguments: &[String]) -> anyhow::Result<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .args(arguments)
            // Every refused dial is an error, and tens of thousands of traces are work.
            .env("RUST_LIB_BACKTRACE", "0")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = process.stdout.take().context("the output is a pipe")?;
        Ok(Self {
            process,
            output: BufReader::new(output),
        })
    }

    pub(crate) fn send(&mut self, line: &str) -> anyhow::Result<()> {
        let input = self.process.stdin.as_mut().context("the input is a pipe")?;
        Ok(writeln!(input, "{line}")?)
    }

    pub(crate) fn line(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        ensure!(!line.is_empty(), "the client process failed");
        Ok(line.trim_end().to_owned())
    }

    pub(crate) fn cpu(&self) -> anyhow::Result<Duration> {
        Ok(Usage::of(self.process.id())?.cpu)
    }

    pub(crate) fn wait_until_subscribed(&mut self) -> anyhow::Result<()> {
        self.line().map(drop)
    }

    pub(crate) fn announce_kill(&mut self, at: Duration) -> anyhow::Result<()> {
        self.send(&at.as_nanos().to_string())
    }

    /// Returns the time from the kill until each client was subscribed again.
    pub(crate) fn wait_until_resubscribed(&mut self) -> anyhow::Result<Spread> {
        let mut times = Spread::new();
        for millis in self.line()?.split(' ') {
            times.record(Duration::from_millis(millis.parse()?));
        }
        Ok(times)
    }

    /// Fails if a client missed a write without a gap. Counts connection attempts and gaps.
    pub(crate) fn verify(&mut self) -> anyhow::Result<(u64, u64)> {
        self.send("verify")?;
        let line = self.line()?;
        let (attempts, gaps) = line.split_once(' ').context("expected two numbers")?;
        Ok((attempts.parse()?, gaps.parse()?))
    }
}

impl Drop for Flock {
    fn drop(&mut self) {
        let _gone_already = self.process.kill();
        let _status = self.process.wait();
    }
}
