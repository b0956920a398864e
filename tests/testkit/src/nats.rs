//! Temporary NATS servers with JetStream, on loopback ports.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::{Child, Command};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tempfile::TempDir;
use tools::skips::declared;

use crate::process::{ask, free_tcp_port, send_signal, wait_for};

/// One server, or a cluster. Dropping it kills the servers and removes their data.
#[derive(Debug)]
pub struct Nats {
    servers: Vec<Server>,
    directory: TempDir,
}

#[derive(Debug)]
struct Server {
    clients: SocketAddr,
    monitor: SocketAddr,
    child: Option<Child>,
}

impl Nats {
    /// One server for all tests that run at the same time. They must use different bus names.
    pub fn shared() -> Arc<Self> {
        static SHARED: Mutex<Weak<Nats>> = Mutex::new(Weak::new());
        declared("nats");
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let nats = shared.upgrade().unwrap_or_else(|| Arc::new(Self::start(1)));
        *shared = Arc::downgrade(&nats);
        nats
    }

    /// Starts `count` servers that sync every write, and waits until they are ready.
    pub fn start(count: usize) -> Self {
        Self::start_with(count, "")
    }

    /// Like [`start`](Self::start), with more lines for each server's configuration.
    pub fn start_with(count: usize, settings: &str) -> Self {
        Self::start_limited(count, "", settings)
    }

    /// Like [`start_with`](Self::start_with), with `limits` such as `max_file_store: 4MB`.
    pub fn start_limited(count: usize, limits: &str, settings: &str) -> Self {
        let directory = tempfile::tempdir().expect("create a directory");
        let routes: Vec<_> = (0..count).map(|_| free_tcp_port()).collect();
        let urls: Vec<_> = routes.iter().map(|it| format!("nats://{it}")).collect();
        let mut servers = Vec::new();
        for (index, route) in routes.iter().enumerate() {
            let (clients, monitor) = (free_tcp_port(), free_tcp_port());
            let mut config = format!(
                "server_name: n{index}\nlisten: {clients}\nhttp: {monitor}\n\
                 jetstream {{ store_dir: n{index}, sync_interval: always\n{limits}\n}}\n\
                 {settings}\n"
            );
            if count > 1 {
                // Clients must not learn addresses that bypass a test's proxy.
                config += &format!(
                    "cluster {{ name: test, listen: \"{route}\", no_advertise: true\n\
                     routes: [{}] }}",
                    urls.join(", ")
                );
            }
            let path = directory.path().join(format!("n{index}.conf"));
            fs::write(path, config).expect("write the configuration");
            servers.push(Server {
                clients,
                monitor,
                child: None,
            });
        }
        let mut nats = Self { servers, directory };
        (0..count).for_each(|index| nats.spawn(index));
        (0..count).for_each(|index| nats.wait_until_ready(index));
        nats
    }

    /// The URLs of all servers, comma-separated.
    pub fn url(&self) -> String {
        let urls = self
            .addresses()
            .into_iter()
            .map(|it| format!("nats://{it}"));
        urls.collect::<Vec<_>>().join(",")
    }

    /// The client address of each server.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.servers.iter().map(|it| it.clients).collect()
    }

    /// The ids of the running processes.
    pub fn pids(&self) -> Vec<u32> {
        let running = self.servers.iter().flat_map(|it| &it.child);
        running.map(Child::id).collect()
    }

    /// The monitoring URLs of all servers, comma-separated.
    pub fn monitor_urls(&self) -> String {
        let servers = self.servers.iter();
        Vec::from_iter(servers.map(|server| format!("http://{}", server.monitor))).join(",")
    }

    /// The body of a server's monitoring page, such as `/jsz?streams=true`.
    pub fn monitor(&self, index: usize, path: &str) -> Option<String> {
        let (status, body) = ask(self.servers[index].monitor, "GET", path, "", "").ok()?;
        (status == 200).then_some(body)
    }

    /// Kills a server with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        if let Some(mut child) = self.servers[index].child.take() {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }

    /// Shuts a running server down with SIGTERM.
    pub fn stop(&mut self, index: usize) {
        self.signal(index, "TERM");
        let child = self.servers[index].child.as_mut().expect("NATS runs");
        wait_for("NATS to stop", || !matches!(child.try_wait(), Ok(None)));
        self.servers[index].child = None;
    }

    /// Sends `signal`, such as `STOP`, to a running server.
    pub fn signal(&self, index: usize, signal: &str) {
        let child = self.servers[index].child.as_ref().expect("NATS runs");
        send_signal(child.id(), signal);
    }

    /// The file with a server's log, over all restarts.
    pub fn log(&self, index: usize) -> std::path::PathBuf {
        self.data(index).with_extension("log")
    }

    /// The directory of a server's data.
    pub fn data(&self, index: usize) -> std::path::PathBuf {
        self.directory.path().join(format!("n{index}"))
    }

    /// Starts a killed server again without waiting.
    pub fn spawn(&mut self, index: usize) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log(index));
        let log = log.expect("open the log");
        let mut command = Command::new(declared("nats"));
        command.arg(format!("--config=n{index}.conf"));
        command.current_dir(&self.directory).stderr(log);
        self.servers[index].child = Some(command.spawn().expect("start NATS"));
    }

    /// Starts a killed server again, and waits until it is ready.
    pub fn restart(&mut self, index: usize) {
        self.spawn(index);
        self.wait_until_ready(index);
    }

    /// Waits until a server has recovered its streams.
    pub fn wait_until_ready(&mut self, index: usize) {
        wait_for("NATS to start", || {
            let log = self.log(index);
            let child = self.servers[index].child.as_mut().expect("NATS runs");
            let is_running = matches!(child.try_wait(), Ok(None));
            assert!(is_running, "NATS exited: {:?}", fs::read_to_string(log));
            self.monitor(index, "/healthz").is_some()
        });
    }
}

impl Drop for Nats {
    fn drop(&mut self) {
        (0..self.servers.len()).for_each(|index| self.kill(index));
    }
}
