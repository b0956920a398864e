//! A `tidings serve` process that a test starts, kills, restarts and listens to.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

pub use crate::ports::{free_tcp_port, free_udp_port};
use crate::server_log::{self, INTERRUPTED_WRITE};
use crate::usage::Usage;

/// How long a server may take to become ready, or to leave, before the test fails.
///
/// Generous, since other tests share the machine; nothing is measured by it.
const PATIENCE: Duration = Duration::from_secs(60);

/// The pause between two looks at a condition of another process.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// A server process. Killed when dropped.
///
/// Whenever it ends, its log must pass [`server_log::assert_quiet`]. It has `documents.public`
/// set to `/`, unless [`with_private_documents`](Self::with_private_documents) is called.
#[derive(Debug)]
pub struct ServerProcess {
    binary: PathBuf,
    command: &'static str,
    has_public_documents: bool,
    data: PathBuf,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    mark: SocketAddr,
    http: SocketAddr,
    admin: SocketAddr,
    log: PathBuf,
    /// Kept open, because a test's directory can be removed before its server is dropped.
    unchecked_log: Option<File>,
    expected_warnings: Mutex<Vec<&'static str>>,
    child: Option<Child>,
    /// A process that another takes over from.
    leaving: Option<Child>,
}

impl ServerProcess {
    /// Starts `binary serve --data DATA` with `arguments` on free loopback ports and waits until
    /// it is ready. Its log goes to `DATA.log`, over all restarts.
    pub fn start(binary: &str, data: &Path, arguments: &[&str]) -> Self {
        Self::start_with_env(binary, data, arguments, &[])
    }

    /// Like [`start`](Self::start), with more environment variables.
    pub fn start_with_env(
        binary: &str,
        data: &Path,
        arguments: &[&str],
        environment: &[(String, String)],
    ) -> Self {
        let mut server = Self::new(binary, data, arguments, environment);
        server.restart();
        server
    }

    /// Chooses the ports, and leaves starting to [`spawn`](Self::spawn).
    pub fn new(
        binary: &str,
        data: &Path,
        arguments: &[&str],
        environment: &[(String, String)],
    ) -> Self {
        let mut log_flag = arguments.iter().skip_while(|&&flag| flag != "--log");
        assert!(
            log_flag
                .nth(1)
                .is_none_or(|filter| server_log::shows_warnings(filter)),
            "start the log filter with `warn` or a more verbose level"
        );
        Self {
            binary: binary.into(),
            command: "serve",
            has_public_documents: !arguments.contains(&"--dev"),
            data: data.into(),
            arguments: arguments
                .iter()
                .map(|&argument| argument.to_owned())
                .collect(),
            environment: environment.to_vec(),
            mark: free_udp_port(),
            http: free_tcp_port(),
            admin: free_tcp_port(),
            log: data.with_extension("log"),
            unchecked_log: None,
            expected_warnings: Mutex::default(),
            child: None,
            leaving: None,
        }
    }

    /// Runs `binary relay` instead of `binary serve`. Call it before [`spawn`](Self::spawn).
    #[must_use]
    pub fn into_relay(mut self) -> Self {
        self.command = "relay";
        self.with_private_documents()
    }

    /// Leaves `documents.public` unset. Call it before [`spawn`](Self::spawn).
    #[must_use]
    pub fn with_private_documents(mut self) -> Self {
        self.has_public_documents = false;
        self
    }

    /// The data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Starts the process again, on the same ports, and waits until it is ready.
    pub fn restart(&mut self) {
        let banners = |server: &Self| server.log().matches("Tidings is serving").count();
        let earlier = banners(self);
        self.spawn();
        self.wait_until_ready();
        // It prints its banner and its warnings just after it has become ready.
        wait_for("the banner", || banners(self) > earlier);
    }

    /// Starts the process again without waiting.
    pub fn spawn(&mut self) {
        assert!(self.child.is_none(), "the process runs already");
        let mut log = self.open_log();
        log.seek(SeekFrom::End(0)).expect("the log is a file");
        self.unchecked_log = Some(log);
        self.child = Some(self.launch(&[]));
    }

    /// Starts a second process that takes over from the first (`--take-over`) and waits until it
    /// is ready; gives how the first ended.
    pub fn take_over(&mut self) -> ExitStatus {
        self.leaving = self.child.take();
        self.child = Some(self.launch(&["--take-over"]));
        let mut ended = None;
        wait_for("the first process to leave", || {
            let first = self.leaving.as_mut().expect("the first process ran");
            ended = first.try_wait().expect("the process can be waited for");
            ended.is_some()
        });
        self.leaving = None;
        self.wait_until_ready();
        ended.expect("the wait ended with a status")
    }

    fn open_log(&self) -> File {
        File::options()
            .create(true)
            .read(true)
            .append(true)
            .open(&self.log)
            .expect("log opens")
    }

    fn launch(&self, more: &[&str]) -> Child {
        let log = self.open_log();
        let public = ("TIDINGS_DOCUMENTS_PUBLIC", "/");
        Command::new(&self.binary)
            .arg(self.command)
            .arg("--data")
            .arg(&self.data)
            .args([
                "--mark",
                &self.mark.to_string(),
                "--http",
                &self.http.to_string(),
                "--admin",
                &self.admin.to_string(),
            ])
            .args(&self.arguments)
            .args(more)
            // Overrides a configuration file, whose level could hide warnings.
            .env("TIDINGS_SERVE_LOG", "info")
            .envs(self.has_public_documents.then_some(public))
            .envs(self.environment.iter().cloned())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("log is shared"))
            .stderr(log)
            .spawn()
            .expect("the server starts")
    }

    /// The URL of its Mark face.
    pub fn url(&self) -> String {
        format!("mark://{}", self.mark)
    }

    /// The address of its Mark face.
    pub fn mark(&self) -> SocketAddr {
        self.mark
    }

    /// The URL of its web faces.
    pub fn http_url(&self) -> String {
        format!("http://{}", self.http)
    }

    /// The address of its web faces.
    pub fn http(&self) -> SocketAddr {
        self.http
    }

    /// The address of its admin listener.
    pub fn admin(&self) -> SocketAddr {
        self.admin
    }

    /// The process number, while it runs.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// What the process uses.
    pub fn usage(&self) -> Usage {
        let pid = self.pid().expect("the process runs");
        Usage::of(pid).expect("a running process is described")
    }

    /// Ends the process at once, as a power switch would end it (SIGKILL), and waits for it.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _gone_already = child.kill();
            child.wait().expect("the process can be waited for");
            self.check_log();
            self.expect_warnings(INTERRUPTED_WRITE);
        }
    }

    /// Sends `signal`, such as `TERM` or `HUP`.
    pub fn signal(&self, signal: &str) {
        send_signal(self.pid().expect("the process runs"), signal);
    }

    /// If the process has ended by itself, returns its status, once.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        let ended = self.child.as_mut()?.try_wait();
        ended.expect("the process can be waited for")?;
        Some(self.wait())
    }

    /// Asks the process to leave (SIGTERM) and waits until it has drained.
    pub fn stop(&mut self) -> ExitStatus {
        self.signal("TERM");
        self.wait()
    }

    /// Waits until the process ends by itself.
    pub fn wait(&mut self) -> ExitStatus {
        let mut child = self.child.take().expect("the process runs");
        let mut ended = None;
        wait_for("the process to end", || {
            ended = child.try_wait().expect("the process can be waited for");
            ended.is_some()
        });
        self.check_log();
        ended.expect("the wait ended with a status")
    }

    /// Waits until `/readyz` answers 200. Panics with the log if the process ends before.
    pub fn wait_until_ready(&mut self) {
        let deadline = Instant::now() + PATIENCE;
        while !matches!(self.admin_get("/readyz"), Ok((200, _))) {
            let child = self.child.as_mut().expect("the process runs");
            if let Some(status) = child.try_wait().expect("the process can be waited for") {
                panic!("the server ended with {status}:\n{}", self.log());
            }
            assert!(
                Instant::now() < deadline,
                "the server is not ready:\n{}",
                self.log()
            );
            std::thread::sleep(LOOK_AGAIN);
        }
    }

    /// Asks the admin listener for `path`: the status and the body.
    pub fn admin_get(&self, path: &str) -> io::Result<(u16, String)> {
        ask(self.admin, "GET", path, "", "")
    }

    /// Asks the admin listener to do something at `path`.
    pub fn admin_put(&self, path: &str) -> io::Result<(u16, String)> {
        ask(self.admin, "PUT", path, "", "")
    }

    /// Asks the web listener: the status and the body. `token` is shown unless it is empty.
    pub fn web(
        &self,
        method: &str,
        path: &str,
        token: &str,
        body: &str,
    ) -> io::Result<(u16, String)> {
        let fields = match token {
            "" => String::new(),
            token => format!("authorization: Bearer {token}\r\n"),
        };
        ask(self.http, method, path, &fields, body)
    }

    /// Everything the process has printed, over all restarts.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Allows the warnings and errors that contain one of `texts`, also after restarts.
    pub fn expect_warnings(&self, texts: &[&'static str]) {
        self.expected_warnings().extend(texts);
    }

    fn expected_warnings(&self) -> MutexGuard<'_, Vec<&'static str>> {
        let texts = self.expected_warnings.lock();
        texts.expect("no thread panics while it adds a text")
    }

    /// Checks what was logged since the process was spawned.
    fn check_log(&mut self) {
        if let Some(mut file) = self.unchecked_log.take()
            && server_log::should_check()
        {
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes).expect("the log is readable");
            let expected = self.expected_warnings().clone();
            server_log::assert_quiet(&String::from_utf8_lossy(&bytes), &expected);
        }
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        if let Some(mut leaving) = self.leaving.take() {
            let _gone_already = leaving.kill().and_then(|()| leaving.wait());
        }
        self.kill();
    }
}

pub(crate) fn send_signal(pid: u32, signal: &str) {
    let status = Command::new("kill")
        .args(["-s", signal, &pid.to_string()])
        .status()
        .expect("kill runs");
    assert!(status.success(), "signal {signal} was not delivered");
}

/// One request of HTTP/1, with further `fields` that each end their line, on a connection of its
/// own: the status and the body of the answer.
pub fn ask(
    address: SocketAddr,
    method: &str,
    path: &str,
    fields: &str,
    body: &str,
) -> io::Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let len = body.len();
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
         content-length: {len}\r\n{fields}\r\n{body}"
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let status = answer.split(' ').nth(1).and_then(|word| word.parse().ok());
    let body = answer
        .split_once("\r\n\r\n")
        .map(|(_, body)| body.to_owned());
    status
        .zip(body)
        .ok_or_else(|| io::Error::other(format!("no HTTP answer: {answer:?}")))
}

/// Runs `cp` with `flags`.
pub fn copy(flags: &str, source: impl AsRef<Path>, target: impl AsRef<Path>) {
    let paths = [source.as_ref(), target.as_ref()];
    tools::output(Command::new("cp").arg(flags).args(paths)).expect("copy the files");
}

/// Looks at `condition` until it holds. Panics after a generous time, naming `what` it waited for.
pub fn wait_for(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        std::thread::sleep(LOOK_AGAIN);
    }
}
