//! The two servers that are compared: Tidings, and the [bare server](crate::tls::bare_http2).

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use gate::Certificate;
use jiff::Timestamp;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use testkit::process::{ServerProcess, free_tcp_port};
use testkit::usage::Usage;

use crate::peers::servers::Running;
use crate::tls::{key_pair, start_bare_http2};

/// Every limit has its default.
const CONFIG: &str = r#"
[serve]
tls = true
[channels.bench]
policy = "true"
events = ["word"]
"#;

/// A running server, which ends when it is dropped.
pub(super) struct Server {
    pub(super) address: SocketAddr,
    pub(super) certificate: PathBuf,
    process: Process,
    scratch: TempDir,
}

enum Process {
    Tidings(Box<ServerProcess>),
    Bare(Running),
}

impl Server {
    pub(super) fn tidings(binary: &Path) -> anyhow::Result<Self> {
        let scratch = TempDir::new()?;
        let config = scratch.path().join("tidings.toml");
        let data = scratch.path().join("data");
        std::fs::write(&config, CONFIG)?;
        let binary = binary.to_str().context("the binary's path is UTF-8")?;
        let config = config.to_str().context("the path is UTF-8")?;
        let process = ServerProcess::start(binary, &data, &["--dev", "--config", config]);
        Ok(Self {
            address: process.http(),
            certificate: data.join(".tidings/cert.pem"),
            process: Process::Tidings(Box::new(process)),
            scratch,
        })
    }

    /// Its certificate is generated like that of Tidings.
    pub(super) fn bare() -> anyhow::Result<Self> {
        let scratch = TempDir::new()?;
        let [certificate, key] = key_pair(&scratch.path().join("cert.pem"));
        Certificate::load_or_create(&certificate, &key, Timestamp::now())?;
        let process = start_bare_http2(scratch.path(), free_tcp_port(), &certificate)?;
        Ok(Self {
            address: process.address(),
            certificate,
            process: Process::Bare(process),
            scratch,
        })
    }

    pub(super) const fn is_bare(&self) -> bool {
        matches!(self.process, Process::Bare(_))
    }

    /// Sends SIGKILL, and does not wait.
    pub(super) fn kill(&self) -> anyhow::Result<()> {
        match &self.process {
            Process::Tidings(process) => process.signal("KILL"),
            Process::Bare(process) => {
                let pid = Pid::from_raw(process.pids()?[0].try_into()?);
                kill_process(pid.context("a process id is positive")?, Signal::KILL)?;
            }
        }
        Ok(())
    }

    /// Waits until a new process serves the address of the killed one.
    pub(super) fn restart(mut self) -> anyhow::Result<Self> {
        self.process = match self.process {
            Process::Tidings(mut process) => {
                process.kill();
                process.restart();
                Process::Tidings(process)
            }
            Process::Bare(process) => {
                drop(process);
                let directory = self.scratch.path();
                Process::Bare(start_bare_http2(
                    directory,
                    self.address,
                    &self.certificate,
                )?)
            }
        };
        Ok(self)
    }

    /// The CPU time of the current process.
    pub(super) fn cpu(&self) -> anyhow::Result<Duration> {
        Ok(match &self.process {
            Process::Tidings(process) => process.usage().cpu,
            Process::Bare(process) => Usage::of(process.pids()?[0])?.cpu,
        })
    }

    pub(super) fn assert_no_warnings(&self) {
        if let Process::Tidings(process) = &self.process {
            // A write that was cut short is set aside at the next start.
            testkit::server_log::assert_quiet(&process.log(), &["quarantined"]);
        }
    }
}
