//! Live views and the mailbox, through the binary and the Rust client.

mod live;
mod mailbox;
mod results;
mod swarm;

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use client::http::HttpClient;
use client::{Client, Draft, ServerAddress, Trust};
use tempfile::TempDir;
use testkit::process::ServerProcess;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use wire::DocPath;

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

/// Ends a test that would otherwise hang.
const TIMEOUT: Duration = Duration::from_secs(300);

struct Server {
    process: ServerProcess,
    client: Client,
    dir: TempDir,
}

/// The result of a command.
#[derive(Debug)]
struct Ran {
    code: i32,
    stdout: String,
    stderr: String,
}

impl Server {
    fn start(environment: &[(String, String)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let process = ServerProcess::start_with_env(TIDINGS, &data, &["--dev"], environment);
        let address = ServerAddress::new("127.0.0.1", process.mark().port());
        Self {
            client: Client::builder(address).trust(Trust::Anyone).build(),
            process,
            dir,
        }
    }

    fn urls(&self) -> [String; 2] {
        [self.process.url(), self.process.http_url()]
    }

    /// `line` has spaces between its arguments.
    fn command(&self, url: &str, line: &str) -> Command {
        let mut command = Command::new(TIDINGS);
        command.args(line.split(' ')).env_clear().kill_on_drop(true);
        command.env("TIDINGS_HOME", self.dir.path().join("home"));
        command.env("TIDINGS_URL", url).stdin(Stdio::piped());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    async fn run(&self, url: &str, line: &str, stdin: &str) -> Ran {
        let mut child = self.command(url, line).spawn().unwrap();
        // A command may exit without reading its input.
        let _ = child
            .stdin
            .take()
            .unwrap()
            .write_all(stdin.as_bytes())
            .await;
        let output = bounded(child.wait_with_output()).await.unwrap();
        Ran {
            code: output.status.code().unwrap(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }

    async fn publish(&self, name: &str, text: &str) {
        let draft = Draft {
            body: text.to_owned().into(),
            ..Draft::default()
        };
        self.client.publish(&path(name), &draft).await.unwrap();
    }
}

impl Ran {
    #[track_caller]
    fn ok(self) -> String {
        assert_eq!(self.code, 0, "{self:?}");
        self.stdout
    }

    #[track_caller]
    fn fails(self, code: i32, message: &str) {
        let is_expected = self.code == code && self.stderr.contains(message);
        assert!(is_expected && self.stdout.is_empty(), "{self:?}");
    }
}

fn path(text: &str) -> DocPath {
    DocPath::parse(text).unwrap()
}

fn http_client(address: SocketAddr) -> Client {
    HttpClient::new(format!("http://{address}").parse().unwrap()).documents()
}

async fn bounded<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.unwrap()
}
