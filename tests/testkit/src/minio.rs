//! A temporary MinIO server on a loopback port.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::{Child, Command};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tempfile::TempDir;
use tools::skips::declared;

use crate::process::{ask, free_tcp_port, wait_for};

/// The bucket that exists from the start.
pub const BUCKET: &str = "tidings";

const USER: &str = "tidings";
const PASSWORD: &str = "tidings-dummy";

/// A server with one empty [`BUCKET`]. Dropping it kills it and removes its data.
#[derive(Debug)]
pub struct Minio {
    address: SocketAddr,
    child: Child,
    _directory: TempDir,
}

impl Minio {
    /// One server for all tests that run at the same time. They must use different prefixes.
    pub fn shared() -> Arc<Self> {
        static SHARED: Mutex<Weak<Minio>> = Mutex::new(Weak::new());
        declared("minio");
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let minio = shared.upgrade().unwrap_or_else(|| Arc::new(Self::start()));
        *shared = Arc::downgrade(&minio);
        minio
    }

    /// Starts a server and waits until it is ready.
    pub fn start() -> Self {
        let (directory, address) = (tempfile::tempdir().expect("a directory"), free_tcp_port());
        // MinIO takes each top-level directory for a bucket.
        fs::create_dir_all(directory.path().join("data").join(BUCKET)).expect("create the bucket");
        let log = directory.path().join("log");
        let mut command = Command::new(declared("minio"));
        command.args(["server", "data", "--quiet", "--address"]);
        command.arg(address.to_string()).current_dir(&directory);
        command.env_clear().env("HOME", directory.path()).envs([
            ("MINIO_ROOT_USER", USER),
            ("MINIO_ROOT_PASSWORD", PASSWORD),
            ("MINIO_BROWSER", "off"),
            ("MINIO_CALLHOME_ENABLE", "off"),
            ("MINIO_UPDATE", "off"),
        ]);
        let output = File::create(&log).expect("create the log");
        command.stdout(output.try_clone().expect("share the log"));
        let mut minio = Self {
            address,
            child: command.stderr(output).spawn().expect("start MinIO"),
            _directory: directory,
        };
        wait_for("MinIO to start", || {
            let is_running = matches!(minio.child.try_wait(), Ok(None));
            assert!(is_running, "MinIO exited: {:?}", fs::read_to_string(&log));
            let health = ask(address, "GET", "/minio/health/cluster", "", "");
            matches!(health, Ok((200, _)))
        });
        minio
    }

    /// The address of the S3 API.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The variables that point an S3 client at this server.
    pub fn environment(&self) -> Vec<(String, String)> {
        Self::environment_at(self.address)
    }

    /// The same for a server, or a proxy in front of one, at `address`.
    pub fn environment_at(address: SocketAddr) -> Vec<(String, String)> {
        let variables = [
            ("AWS_ACCESS_KEY_ID", USER),
            ("AWS_SECRET_ACCESS_KEY", PASSWORD),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_ENDPOINT_URL", &format!("http://{address}")),
            ("AWS_REGION", "us-east-1"),
        ];
        let owned = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        owned.into()
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}
