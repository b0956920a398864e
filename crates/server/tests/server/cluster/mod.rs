//! Several nodes of the built binary on real services.

mod bus;
mod channels;
mod documents;
mod events;
mod finite;
mod histories;
pub(crate) mod holds;
mod joins;
pub(crate) mod live_query;
mod metrics;
mod migrate;
mod recordings;
mod reload;
mod rows;
mod shapes;
mod storage;
mod stored_data;

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use tempfile::TempDir;
use testkit::nats::Nats;
use testkit::process::ServerProcess;

const BINARY: &str = env!("CARGO_BIN_EXE_tidings");

/// A configuration with a `[bus]` of its own, and the directory for its nodes.
struct Cluster {
    directory: TempDir,
    nats: Arc<Nats>,
    /// `bus.name`, which is also usable as a bucket prefix.
    name: String,
    /// Variables for every node.
    environment: Vec<(String, String)>,
}

impl Cluster {
    /// Uses the shared NATS server. `settings` are further tables of the configuration.
    fn new(settings: &str) -> Self {
        Self::on(Nats::shared(), settings)
    }

    fn on(nats: Arc<Nats>, settings: &str) -> Self {
        let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
        let name = directory.path().file_name().unwrap().display().to_string();
        let config = format!(
            "{settings}\n[bus]\nurl = {:?}\nname = {name:?}\nassume_sync_always = true\n",
            nats.url()
        );
        let cluster = Self {
            directory,
            nats,
            name,
            environment: Vec::new(),
        };
        fs::write(cluster.config(), config).unwrap();
        cluster
    }

    fn config(&self) -> PathBuf {
        self.directory.path().join("tidings.toml")
    }

    /// Starts a node in development mode, with a new data directory called `name`.
    fn node(&self, name: &str) -> ServerProcess {
        self.node_with(name, &["--dev"], &[])
    }

    /// Starts a node with its own flags and further variables.
    fn node_with(&self, name: &str, flags: &[&str], variables: &[(&str, &str)]) -> ServerProcess {
        let config = self.config().display().to_string();
        let own = variables.iter().map(|it| (it.0.into(), it.1.into()));
        let environment: Vec<_> = self.environment.iter().cloned().chain(own).collect();
        let flags = [&["--config", &config], flags].concat();
        let data = self.directory.path().join(name);
        ServerProcess::start_with_env(BINARY, &data, &flags, &environment)
    }
}
