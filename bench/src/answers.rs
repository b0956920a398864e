//! A language model's answers as finite streams. `bench/README.md` describes the four measurements.

mod client;
mod expiry;
mod faults;
mod model;
mod reader;
mod speed;

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use tempfile::TempDir;
use testkit::process::{ServerProcess, free_tcp_port};

use self::client::{Node, Service};
use crate::peers::install;
use crate::report::Section;

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let backend = model::serve()?;
    let mut figures = speed::delay(binary, backend, is_quick).await?;
    figures.extend(speed::cpu(binary, backend, is_quick).await?);
    figures.extend(faults::measure(binary, backend, is_quick).await?);
    figures.extend(expiry::measure(binary, backend, is_quick).await?);
    Ok(Section {
        title: "A language model's answers",
        file: "answers",
        figures,
    })
}

/// A single server in production mode, in front of the scripted backend.
struct Tidings {
    server: ServerProcess,
    service: Service,
    _directory: TempDir,
}

impl Tidings {
    fn start(binary: &Path, backend: SocketAddr, settings: &str) -> anyhow::Result<Self> {
        let directory = TempDir::new()?;
        let config = directory.path().join("tidings.toml");
        fs::write(&config, proxy_settings(backend) + settings)?;
        let data = directory.path().join("data");
        let token = install::run(
            Command::new(binary)
                .args(["token", "add", "--publish", "/.holds/**", "--data"])
                .arg(&data),
        )?;
        let proxy = free_tcp_port();
        let server = ServerProcess::start_with_env(
            &binary.to_string_lossy(),
            &data,
            &["--config", &config.to_string_lossy()],
            &proxy_environment(proxy),
        );
        let api = server.http();
        Ok(Self {
            server,
            service: Service::new(vec![Node { proxy, api }], Some(token.trim())),
            _directory: directory,
        })
    }

    fn pid(&self) -> anyhow::Result<u32> {
        self.server.pid().context("the server is not running")
    }
}

fn proxy_settings(backend: SocketAddr) -> String {
    format!("[proxy]\nto = [\"http://{backend}\"]\n[holds]\npublish_listen = \"off\"\n")
}

/// The nodes of a cluster share a configuration file, so their addresses cannot be in it.
fn proxy_environment(proxy: SocketAddr) -> Vec<(String, String)> {
    vec![("TIDINGS_PROXY_LISTEN".to_owned(), proxy.to_string())]
}
