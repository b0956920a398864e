//! Benchmarks of three nodes on three NATS servers. `bench/README.md` describes the method of each.

pub(crate) mod channels;
pub(crate) mod clients;
pub(crate) mod failover;
pub(crate) mod latency;

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::ensure;
use tempfile::TempDir;
use testkit::nats::Nats;
use testkit::process::{ServerProcess, ask};

pub(crate) const NODES: usize = 3;

/// Nodes in development mode, and their NATS servers, which sync every write.
pub(crate) struct Deployment {
    pub(crate) nodes: Vec<ServerProcess>,
    pub(crate) nats: Nats,
    _directory: TempDir,
}

impl Deployment {
    /// Starts the nodes in order, so that the first holds the leases.
    pub(crate) fn start(binary: &Path, settings: &str) -> anyhow::Result<Self> {
        Self::start_with(binary, settings, |_| Vec::new())
    }

    /// Gives each node the environment variables that `environment` returns for its index.
    pub(crate) fn start_with(
        binary: &Path,
        settings: &str,
        environment: impl Fn(usize) -> Vec<(String, String)>,
    ) -> anyhow::Result<Self> {
        let (nats, directory) = (Nats::start(NODES), TempDir::new()?);
        let config = directory.path().join("tidings.toml");
        let bus = format!(
            "[bus]\nurl = {:?}\nreplicas = {NODES}\nassume_sync_always = true\n",
            nats.url()
        );
        fs::write(&config, format!("{settings}\n{bus}"))?;
        let (binary, config) = (binary.to_string_lossy(), config.to_string_lossy());
        let start = |index| {
            let data = directory.path().join(format!("node-{index}"));
            let flags = ["--dev", "--config", &config];
            ServerProcess::start_with_env(&binary, &data, &flags, &environment(index))
        };
        Ok(Self {
            nodes: (0..NODES).map(start).collect(),
            nats,
            _directory: directory,
        })
    }

    /// The HTTP address of each node.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(ServerProcess::http).collect()
    }
}

/// Sends one request on a new connection, and fails unless it succeeds.
async fn request(
    node: SocketAddr,
    method: &'static str,
    path: String,
    body: String,
) -> anyhow::Result<()> {
    let send = move || {
        let (status, response) = ask(node, method, &path, "", &body)?;
        ensure!(status / 100 == 2, "{method} {path}: {status} {response}");
        Ok(())
    };
    tokio::task::spawn_blocking(send).await?
}

fn millis(duration: std::time::Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}
