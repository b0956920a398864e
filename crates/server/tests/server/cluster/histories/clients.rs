//! Runs the Go program that records a history and checks it.

use std::env;
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::LazyLock;

use testkit::cluster::NODES;

static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
    env::var_os("TIDINGS_HISTORIES_BIN").map_or_else(testkit::build_histories, PathBuf::from)
});

pub(super) struct Addresses {
    pub(super) nodes: [SocketAddr; NODES],
    pub(super) proxies: [SocketAddr; NODES],
    /// Where the program serves the backend of the proxies.
    pub(super) backend: SocketAddr,
}

/// Writers, readers and subscribers of every source. Dropping it kills them.
pub(super) struct Clients {
    child: Child,
    replies: BufReader<ChildStdout>,
    history: PathBuf,
}

impl Clients {
    pub(super) fn start(directory: &Path, seed: u64, binary: &str, addresses: &Addresses) -> Self {
        let list = |all: [SocketAddr; NODES]| all.map(|address| address.to_string()).join(",");
        let history = directory.join("history.jsonl");
        let mut command = Command::new(&*PROGRAM);
        command.arg("record").args([
            format!("-seed={seed}"),
            format!("-tidings={binary}"),
            format!("-nodes={}", list(addresses.nodes)),
            format!("-proxies={}", list(addresses.proxies)),
            format!("-backend={}", addresses.backend),
        ]);
        command.arg(&history);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        Self {
            replies: BufReader::new(child.stdout.take().unwrap()),
            child,
            history,
        }
    }

    /// Waits until every node but `faulty` has accepted new writes, and delivered those of all.
    pub(super) fn wait_for_progress(&mut self, faulty: Option<usize>) {
        self.ask(&faulty.map_or_else(|| "progress".to_owned(), |node| format!("progress {node}")));
    }

    /// Waits until the subscribers of `node` know that they are not receiving changes.
    pub(super) fn wait_for_notice(&mut self, node: usize) {
        self.ask(&format!("notice {node}"));
    }

    /// Stops writing, reads everything on every node, and lets the subscribers catch up.
    pub(super) fn finish(&mut self) {
        self.ask("finish");
    }

    /// Panics at an anomaly, or if the history is too small to show one. Returns a summary.
    pub(super) fn check(&self) -> String {
        self.examine("check")
    }

    /// Panics unless the checker finds each kind of anomaly in an altered copy of the history.
    pub(super) fn find_planted_anomalies(&self) -> String {
        self.examine("plant")
    }

    fn examine(&self, verb: &str) -> String {
        let mut command = Command::new(&*PROGRAM);
        let output = command.arg(verb).arg(&self.history).output().unwrap();
        let report = [output.stdout, output.stderr].concat();
        let report = String::from_utf8_lossy(&report);
        assert!(output.status.success(), "{report}");
        report.trim_end().to_owned()
    }

    /// The program has the deadline.
    fn ask(&mut self, request: &str) {
        writeln!(self.child.stdin.as_ref().unwrap(), "{request}").unwrap();
        let mut reply = String::new();
        self.replies.read_line(&mut reply).unwrap();
        assert!(reply == "ok\n", "{request}: {reply}");
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}
