//! The followers of a fan-out: thousands of sockets of one process, and how old what they hear is.
//!
//! They are a process of their own, so that a server's cost is not mixed with theirs, and the same
//! for every server, so that what they cost is too. One thread reads whatever is there and looks
//! for the time of sending; it makes nothing of the protocols beyond their greeting.

pub(crate) mod following;

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::{Parser, ValueEnum};

use crate::push::Subject;
use crate::tongue::Tongue;

pub(crate) use following::follow;

/// What the process is told.
#[derive(Debug, Parser)]
pub(crate) struct Following {
    address: SocketAddr,
    tongue: Tongue,
    sockets: usize,
    /// The certificate of a server that is behind TLS.
    certificate: Option<PathBuf>,
    #[arg(long)]
    other_node: Vec<SocketAddr>,
}

/// A process whose sockets follow a server.
#[derive(Debug)]
pub(crate) struct Crowd {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

/// What was heard over all sockets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Heard {
    pub(crate) events: u64,
    pub(crate) bytes: u64,
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
    /// The clock when the last event came.
    pub(crate) last: Duration,
}

impl Crowd {
    /// Has `sockets` sockets follow the server and waits until all of them do.
    pub(crate) fn gather(subject: &Subject, sockets: usize) -> anyhow::Result<Self> {
        let address = subject.address;
        let tongue = subject.tongue.to_possible_value();
        let tongue = tongue.context("every tongue has a name")?;
        let mut child = Command::new(std::env::current_exe()?)
            .args(["crowd", &address.to_string(), tongue.get_name()])
            .arg(sockets.to_string())
            .args(&subject.certificate)
            .args(
                subject
                    .other_nodes
                    .iter()
                    .map(|it| format!("--other-node={it}")),
            )
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let input = child.stdin.take().context("the input is a pipe")?;
        let output = child.stdout.take().context("the output is a pipe")?;
        let mut crowd = Self {
            child,
            input,
            output: BufReader::new(output),
        };
        let ready = crowd.line()?;
        ensure!(
            ready == "ready",
            "the followers of {address} did not get in"
        );
        Ok(crowd)
    }

    /// Waits until `expected` events came, or nothing has for a while.
    pub(crate) fn heard(mut self, expected: u64) -> anyhow::Result<Heard> {
        writeln!(self.input, "{expected}")?;
        let line = self.line()?;
        let mut numbers = line.split(' ').map(str::parse::<u64>);
        let mut next = || -> anyhow::Result<u64> {
            Ok(numbers.next().context("the followers say five numbers")??)
        };
        Ok(Heard {
            events: next()?,
            bytes: next()?,
            p50: Duration::from_nanos(next()?),
            p99: Duration::from_nanos(next()?),
            last: Duration::from_nanos(next()?),
        })
    }

    fn line(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        Ok(line.trim_end().to_owned())
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        let _gone_already = self.child.kill();
        let _status = self.child.wait();
    }
}
