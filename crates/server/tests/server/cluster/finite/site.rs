//! A backend that the test scripts, behind one server or two nodes, and clients of its streams.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use testkit::process::{ServerProcess, free_tcp_port, wait_for};

use crate::cluster::{BINARY, Cluster};

pub(super) struct Site {
    /// Two in a cluster. A test produces on the first, and reads on the last.
    pub(super) nodes: Vec<Node>,
    backend: TcpListener,
    pub(super) cluster: Option<Cluster>,
    pub(super) directory: TempDir,
}

pub(super) struct Node {
    pub(super) process: ServerProcess,
    proxy: SocketAddr,
}

impl Site {
    /// `settings` are tables of the configuration.
    pub(super) fn start(is_clustered: bool, settings: &str) -> Self {
        let backend = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = backend.local_addr().unwrap();
        let settings = format!("[proxy]\nto = [\"http://{address}\"]\n{settings}");
        let mut site = Self {
            nodes: Vec::new(),
            backend,
            cluster: is_clustered.then(|| Cluster::new(&settings)),
            directory: tempfile::tempdir().unwrap(),
        };
        std::fs::write(site.directory.path().join("tidings.toml"), settings).unwrap();
        site.add_node("first");
        if is_clustered {
            site.add_node("second");
        }
        site
    }

    pub(super) fn add_node(&mut self, name: &str) {
        let proxy = free_tcp_port();
        let address = proxy.to_string();
        let variables = [
            ("TIDINGS_PROXY_LISTEN", &*address),
            ("TIDINGS_HOLDS_PUBLISH_LISTEN", "off"),
        ];
        let process = match &self.cluster {
            Some(cluster) => cluster.node_with(name, &["--dev"], &variables),
            None => {
                let config = self.directory.path().join("tidings.toml");
                let flags = ["--dev", "--config", config.to_str().unwrap()];
                let variables = variables.map(|(name, value)| (name.into(), value.into()));
                let data = self.directory.path().join(name);
                ServerProcess::start_with_env(BINARY, &data, &flags, &variables)
            }
        };
        process.expect_warnings(&["a resumable response has failed", "response truncated"]);
        self.nodes.push(Node { process, proxy });
    }

    pub(super) fn first(&self) -> &Node {
        &self.nodes[0]
    }

    pub(super) fn last(&self) -> &Node {
        self.nodes.last().unwrap()
    }

    /// Sends a request that starts with `start` to `node`, and lets the backend respond with 200
    /// and `headers`.
    pub(super) fn request(&self, node: &Node, start: &str, headers: &str) -> (Client, Backend) {
        let mut client = connected(TcpStream::connect(node.proxy).unwrap());
        let request = format!("{start}\r\nHost: localhost\r\n\r\n");
        client.get_mut().write_all(request.as_bytes()).unwrap();
        let mut backend = connected(self.backend.accept().unwrap().0);
        read_head(&mut backend);
        let response = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n{headers}\r\n\r\n");
        backend.get_mut().write_all(response.as_bytes()).unwrap();
        let head = read_head(&mut client);
        let client = Client {
            socket: client,
            head,
            body: String::new(),
        };
        (client, Backend(backend.into_inner()))
    }

    /// Sends a request that `node` must answer by itself.
    pub(super) fn request_alone(node: &Node, start: &str) -> Client {
        let mut socket = connected(TcpStream::connect(node.proxy).unwrap());
        let request = format!("{start}\r\nHost: localhost\r\n\r\n");
        socket.get_mut().write_all(request.as_bytes()).unwrap();
        Client {
            head: read_head(&mut socket),
            socket,
            body: String::new(),
        }
    }

    /// Reads the stream `name` on the last node, after the event `last_id` unless that is empty.
    pub(super) fn read(&self, name: &str, last_id: &str) -> Client {
        let start = format!("GET / HTTP/1.1\r\nLast-Event-ID: {last_id}");
        self.request(self.last(), &start, &finite_hold(name)).0
    }

    /// Starts a resumable response on the first node. `headers` end with a line break.
    pub(super) fn produce(&self, name: &str, headers: &str) -> (Client, Backend) {
        let start = "POST / HTTP/1.1\r\nContent-Length: 0\r\nLast-Event-ID:";
        self.request(
            self.first(),
            start,
            &format!("{headers}{}", resumable(name)),
        )
    }
}

pub(super) fn finite_hold(name: &str) -> String {
    format!("M0-Hold: finite\r\nM0-Channel: {name}\r\nContent-Length: 0")
}

pub(super) fn resumable(name: &str) -> String {
    format!(
        "Tidings-Resumable: {name}\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked"
    )
}

impl Node {
    /// Calls `/v1/holds/TARGET`. An error is its code.
    pub(super) fn api(&self, method: &str, target: &str, body: &str) -> Result<Value, String> {
        let path = format!("/v1/holds/{target}");
        let (status, body) = self.process.web(method, &path, "", body).unwrap();
        let body: Value = serde_json::from_str(&body).unwrap();
        match status {
            200 => Ok(body),
            _ => Err(body["error"]["code"].as_str().unwrap().to_owned()),
        }
    }

    pub(super) fn wait_for_status(&self, name: &str, member: &str, value: impl Into<Value>) {
        let value = value.into();
        wait_for(member, || {
            self.api("GET", name, "").unwrap()[member] == value
        });
    }
}

/// The backend's side of a chunked response.
pub(super) struct Backend(TcpStream);

impl Backend {
    pub(super) fn send(&mut self, bytes: impl AsRef<[u8]>) {
        let bytes = bytes.as_ref();
        let size = format!("{:x}\r\n", bytes.len());
        self.0
            .write_all(&[size.as_bytes(), bytes, b"\r\n"].concat())
            .unwrap();
    }

    pub(super) fn finish(mut self) {
        self.send("");
    }

    /// Sends a whole body, and ends it by closing the connection.
    pub(super) fn finish_unchunked(mut self, body: &str) {
        self.0.write_all(body.as_bytes()).unwrap();
    }

    pub(super) fn wait_until_dropped(mut self) {
        match self.0.read(&mut [0]) {
            Ok(len) => assert_eq!(len, 0),
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::ConnectionReset),
        }
    }
}

pub(super) struct Client {
    socket: BufReader<TcpStream>,
    /// The status line and the headers, in lower case.
    pub(super) head: String,
    /// The body so far.
    pub(super) body: String,
}

impl Client {
    pub(super) fn status(&self) -> u16 {
        self.head[9..12].parse().unwrap()
    }

    pub(super) fn last_id(&self) -> &str {
        let mut lines = self.body.lines().rev();
        lines.find_map(|line| line.strip_prefix("id: ")).unwrap()
    }

    /// Reads until the body contains `text`.
    pub(super) fn wait_for(&mut self, text: &str) {
        while !self.body.contains(text) {
            assert!(
                self.read_piece().unwrap(),
                "{text:?} is not in {:?}",
                self.body
            );
        }
    }

    /// Reads to the end. Returns all data, followed by `.` for a clean end or `!` for an abort.
    pub(super) fn finish(&mut self) -> String {
        let end = loop {
            match self.read_piece() {
                Ok(true) => {}
                Ok(false) => break ".",
                Err(error) => {
                    assert_ne!(error.kind(), io::ErrorKind::WouldBlock, "{}", self.body);
                    break "!";
                }
            }
        };
        let data = self
            .body
            .lines()
            .filter_map(|line| line.strip_prefix("data: "));
        data.chain([end]).collect()
    }

    /// Returns false at a clean end.
    fn read_piece(&mut self) -> io::Result<bool> {
        if !self.head.contains("transfer-encoding: chunked") {
            return Ok(self.socket.read_line(&mut self.body)? > 0);
        }
        let mut line = String::new();
        self.socket.read_line(&mut line)?;
        let len = usize::from_str_radix(line.trim_end(), 16).map_err(io::Error::other)?;
        let mut chunk = vec![0; len + 2];
        self.socket.read_exact(&mut chunk)?;
        self.body += str::from_utf8(&chunk[..len]).unwrap();
        Ok(len > 0)
    }
}

fn connected(socket: TcpStream) -> BufReader<TcpStream> {
    socket
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    socket.set_nodelay(true).unwrap();
    BufReader::new(socket)
}

fn read_head(socket: &mut BufReader<TcpStream>) -> String {
    let lines = socket.lines().map(Result::unwrap);
    let lines = lines.take_while(|line| !line.is_empty());
    Vec::from_iter(lines).join("\n").to_lowercase()
}
