//! Installs and starts the Node programs: Zero, Skip, and the JavaScript clients.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::ensure;
use testkit::process::{ask, free_tcp_port, wait_for};

use crate::peers::servers::Running;
use crate::peers::{install, programs};

const PACKAGES: [&str; 11] = [
    "@prisma/adapter-pg@7.10.1",
    "@prisma/client@7.10.1",
    "@rocicorp/zero@1.11.3",
    "@skip-adapter/postgres@0.0.15",
    "@skipruntime/core@0.0.15",
    "@skipruntime/helpers@0.0.15",
    "@skipruntime/server@0.0.15",
    "@skipruntime/wasm@0.0.15",
    "drizzle-orm@0.45.4",
    "esbuild@0.28.2",
    "pg@8.23.1",
];
const ZERO: &str = "node_modules/@rocicorp/zero/out";
const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The tracker takes over a minute of CPU time.
const SKIP_LOAD_TIMEOUT: Duration = Duration::from_secs(600);

/// The directory with Node, the packages and the scripts.
pub(super) struct Node(PathBuf);

impl Node {
    pub(super) fn install() -> anyhow::Result<Self> {
        let root = std::path::absolute(programs().join("zero"))?;
        fs::create_dir_all(&root)?;
        let path = format!("{}/node22/bin:{}", root.display(), std::env::var("PATH")?);
        let run = |line: &str, more: &[&str]| {
            let mut command = Command::new("nice");
            command.args(line.split(' ')).args(more);
            install::run(command.current_dir(&root).env("PATH", &path))
        };
        // Skip supports only this version. All clients share it, so that they can be compared.
        if !root.join("node22/bin/npm").exists() {
            run(
                "micromamba create -y -p ./node22 -c conda-forge nodejs=22",
                &[],
            )?;
        }
        let (marker, versions) = (root.join("installed"), PACKAGES.join(" "));
        if !fs::read_to_string(&marker).is_ok_and(|it| it == versions) {
            fs::write(root.join("package.json"), "{}")?;
            run("npm install --ignore-scripts --no-audit", &PACKAGES)?;
            restrict_to_loopback(&root)?;
            fs::write(marker, versions)?;
        }
        run(
            "node_modules/.bin/esbuild --bundle --format=esm --outdir=. --out-extension:.js=.mjs",
            &[
                &format!("store={REPOSITORY}/clients/js/src/store.ts"),
                &format!("drizzle={REPOSITORY}/clients/js/src/backend/adapters/drizzle.ts"),
                &format!("server={REPOSITORY}/clients/js/src/backend/adapters/server.ts"),
                &format!("prisma={REPOSITORY}/clients/js/test/fixtures/prisma-postgresql.json"),
            ],
        )?;
        for script in fs::read_dir(format!("{REPOSITORY}/bench/clients"))? {
            let script = script?;
            if script.file_type()?.is_file() {
                fs::copy(script.path(), root.join(script.file_name()))?;
            }
        }
        Ok(Self(root))
    }

    /// Runs `script` in an otherwise empty environment, which also keeps OpenTelemetry off.
    pub(super) fn command(&self, script: &str) -> Command {
        let mut command = Command::new(self.0.join("node22/bin/node"));
        command.arg(script).current_dir(&self.0).env_clear();
        command
            .env("DO_NOT_TRACK", "1")
            .env("NODE_ENV", "production");
        command
    }

    /// Starts the tracker's Skip service, and waits until it has loaded the tables.
    pub(super) fn skip(&self, directory: &Path, database_port: u16) -> anyhow::Result<Running> {
        let address = free_tcp_port();
        let mut command = self.command("skip-service.mjs");
        command.args([database_port, address.port()].map(|port| port.to_string()));
        let path = directory.join("skip.log");
        let skip = Running::start(vec![command], &path, address, address)?;
        let started = Instant::now();
        loop {
            let log = fs::read_to_string(&path)?;
            if log.lines().any(|line| line == "loaded") {
                return Ok(skip);
            }
            let can_finish = !log.contains("Error") && started.elapsed() < SKIP_LOAD_TIMEOUT;
            ensure!(can_finish, "Skip has not loaded the tables: {log}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Starts Zero, and the application endpoint that resolves the named queries of `module`.
    pub(super) fn zero(
        &self,
        directory: &Path,
        database_url: &str,
        module: &str,
    ) -> anyhow::Result<(Running, Running)> {
        let start = |command, address: SocketAddr| {
            Running::start(vec![command], &directory.join("zero.log"), address, address)
        };
        let [address, streamer, resolver] = std::array::from_fn(|_| free_tcp_port());
        let mut command = self.command("zero-endpoint.mjs");
        command.arg(resolver.port().to_string()).arg(module);
        let endpoint = start(command, resolver)?;
        let mut command = self.command(&format!("{ZERO}/zero/src/cli.js"));
        command
            .env("ZERO_ENABLE_TELEMETRY", "false")
            .env("ZERO_ADMIN_PASSWORD", "bench")
            .env("ZERO_UPSTREAM_DB", database_url)
            .env("ZERO_REPLICA_FILE", directory.join("replica.db"))
            .env("ZERO_PORT", address.port().to_string())
            .env("ZERO_CHANGE_STREAMER_PORT", streamer.port().to_string())
            .env("ZERO_CHANGE_STREAMER_ADDRESS", streamer.to_string())
            .env("ZERO_QUERY_URL", format!("http://{resolver}/q"))
            // Never called. With both URLs, Zero leaves tokens to the endpoint.
            .env("ZERO_MUTATE_URL", format!("http://{resolver}/m"))
            .env("ZERO_NUM_SYNC_WORKERS", "1")
            .env("ZERO_LOG_LEVEL", "warn");
        let zero = start(command, address)?;
        wait_for("Zero to start", || {
            matches!(ask(address, "GET", "/", "", ""), Ok((200, _)))
        });
        Ok((zero, endpoint))
    }
}

/// Zero listens on every interface, and has no setting for it.
fn restrict_to_loopback(root: &Path) -> anyhow::Result<()> {
    const LOOPBACK: &str = r#"host: "127.0.0.1""#;
    let path = root
        .join(ZERO)
        .join("zero-cache/src/services/http-service.js");
    let source = fs::read_to_string(&path)?.replace(r#"host: "::""#, LOOPBACK);
    ensure!(
        source.contains(LOOPBACK),
        "cannot find the listen address in {}",
        path.display()
    );
    Ok(fs::write(path, source)?)
}
