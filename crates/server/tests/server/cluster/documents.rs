//! Documents on a bucket, through several nodes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use serde_json::Value;
use testkit::minio::{BUCKET, Minio};
use testkit::process::{ServerProcess, ask, free_tcp_port, wait_for};
use testkit::server_log::BUCKET_OUTAGE;
use testkit::tcp::Link;

use super::{BINARY, Cluster};

const PATIENCE: Duration = Duration::from_secs(60);

fn cluster(minio: &Minio, settings: &str) -> Cluster {
    let mut cluster = Cluster::new(settings);
    cluster.environment = environment(minio, &cluster.name);
    cluster
}

fn environment(minio: &Minio, prefix: &str) -> Vec<(String, String)> {
    let store = format!("s3://{BUCKET}/{prefix}");
    [
        minio.environment(),
        vec![("TIDINGS_DOCUMENTS_STORE".into(), store)],
    ]
    .concat()
}

/// Publishes a document and returns the cursor of the change.
fn publish(node: &ServerProcess, path: &str, body: &str) -> String {
    let (status, response) = node
        .web("PUT", &format!("/v1/documents{path}"), "", body)
        .unwrap();
    assert_eq!(status, 201, "{response}");
    let response: Value = serde_json::from_str(&response).unwrap();
    response["cursor"].as_str().unwrap().to_owned()
}

/// Waits for a hint: the probe does not read the bucket, and an unwatched node polls once a minute.
fn wait_for_cursor(node: &ServerProcess, cursor: &str) {
    wait_for("the node to apply the change", || {
        let (_, report) = node.admin_get("/readyz/documents").unwrap();
        report.contains(&format!("{cursor:?}"))
    });
}

/// A `tidings watch` of all documents.
struct Watcher(Child, Receiver<String>);

impl Watcher {
    fn start(url: &str, since: &str) -> Self {
        let mut command = Command::new(BINARY);
        command.args(["watch", "/", "--insecure", "--url", url, "--since", since]);
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            lines
                .map_while(Result::ok)
                .try_for_each(|it| sender.send(it))
        });
        Self(child, receiver)
    }

    fn expect(&self, path: &str) {
        let line = self.1.recv_timeout(PATIENCE).unwrap();
        assert!(line.contains(&format!("\tpublish\t{path}\t")), "{line}");
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn a_large_attachment_that_one_node_imports_is_exported_from_another() {
    testkit::needs!("minio", "nats");
    let minio = Minio::shared();
    let cluster = cluster(&minio, "");
    let (a, b) = (cluster.node("a"), cluster.node("b"));
    let folder = tempfile::tempdir().unwrap();
    let body = Vec::from_iter((0..=u8::MAX).cycle().take(4_300_000));
    std::fs::write(folder.path().join("scan.PDF"), &body).unwrap();
    std::fs::write(folder.path().join("a.md"), "![[scan.PDF]]").unwrap();
    for (node, verb, directory) in [(&a, "import", "."), (&b, "export", "out")] {
        let mut command = Command::new(BINARY);
        command.args([verb, directory, "/", "--insecure", "--url", &node.url()]);
        let output = command.current_dir(&folder).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert!(std::fs::read(folder.path().join("out/scan.PDF")).unwrap() == body);
}

#[test]
fn nodes_share_documents_keys_and_cursors_with_hints_over_the_bus() {
    testkit::needs!("minio", "nats");
    let minio = Minio::shared();
    let cluster = cluster(&minio, "");
    let (mut a, b) = (cluster.node("a"), cluster.node("b"));
    let first = publish(&a, "/log.md", "start");
    wait_for_cursor(&b, &first);

    let append = |node: &ServerProcess| {
        let target = "/v1/documents/log.md?append";
        ask(
            node.http(),
            "POST",
            target,
            "idempotency-key: k\r\n",
            "once",
        )
        .unwrap()
    };
    let response = append(&a);
    assert_eq!(response.0, 201);
    a.kill();
    let empty = cluster.node("empty");
    for node in [&b, &empty] {
        assert_eq!(append(node), response);
        let read = node.web("GET", "/v1/documents/log.md", "", "").unwrap();
        assert_eq!(read, (200, "start\nonce".to_owned()));
        wait_for("the node to index the bucket", || {
            let (_, found) = node.web("GET", "/v1/search?q=once", "", "").unwrap();
            found.contains(r#""excerpt":"start once""#)
        });
    }
    publish(&b, "/next.md", "x");
    let watcher = Watcher::start(&empty.url(), &first);
    assert!(
        watcher
            .1
            .recv_timeout(PATIENCE)
            .unwrap()
            .contains("\tappend\t")
    );
    watcher.expect("/next.md");
}

#[test]
fn nodes_without_a_bus_hint_to_their_peers_or_catch_up_on_demand() {
    testkit::needs!("minio", "nats");
    let (minio, directory) = (Minio::shared(), tempfile::tempdir().unwrap());
    let start = |name: &str, peers: &[(&str, String)]| {
        let mut environment = environment(&minio, "peers");
        environment.extend(
            peers
                .iter()
                .map(|it| (format!("TIDINGS_PEERS_{}", it.0), it.1.clone())),
        );
        let data = directory.path().join(name);
        ServerProcess::start_with_env(BINARY, &data, &["--dev"], &environment)
    };
    let [first, second] = [(); 2].map(|()| free_tcp_port());
    let service = format!("localhost:{}", second.port());
    let a = start("a", &[("LISTEN", first.to_string()), ("SERVICE", service)]);
    let mut b = start(
        "b",
        &[
            ("LISTEN", second.to_string()),
            ("ADDRESSES", first.to_string()),
        ],
    );
    // They start and stop one at a time.
    for node in [&a, &b] {
        node.expect_warnings(&["cannot reach a peer"]);
    }
    let unhinted = start("unhinted", &[]);
    wait_for_cursor(&b, &publish(&a, "/1.md", "x"));
    wait_for_cursor(&a, &publish(&b, "/2.md", "x"));
    assert!(b.stop().success());
    b.restart();
    wait_for_cursor(&b, &publish(&a, "/3.md", "x"));

    assert_eq!(
        unhinted.web("GET", "/v1/documents/3.md", "", "").unwrap().0,
        200
    );
    for (name, url) in [("mark", unhinted.url()), ("http", unhinted.http_url())] {
        let ahead = publish(&a, &format!("/{name}-1.md"), "x");
        publish(&a, &format!("/{name}-2.md"), "x");
        Watcher::start(&url, &ahead).expect(&format!("/{name}-2.md"));
    }
}

#[test]
fn an_outage_fails_writes_and_readiness_and_ends_subscriptions_which_then_resume() {
    testkit::needs!("minio", "nats");
    let minio = Minio::shared();
    let cluster = cluster(
        &minio,
        "[limits.mark]\nheartbeat_ms = 200\n[limits.web]\nheartbeat_ms = 200",
    );
    let link = Link::to(minio.address());
    let endpoint = format!("http://{}", link.address());
    let node = cluster.node_with("cut", &["--dev"], &[("AWS_ENDPOINT_URL", &endpoint)]);
    let direct = cluster.node("direct");
    let since = publish(&direct, "/0.md", "x");
    let watchers = [node.url(), node.http_url()].map(|url| Watcher::start(&url, &since));
    let mut stream = TcpStream::connect(node.http()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let headers = "host: localhost\r\nconnection: close";
    write!(
        stream,
        "GET /v1/watch?scope=/ HTTP/1.1\r\n{headers}\r\n\r\n"
    )
    .unwrap();
    stream.read_exact(&mut [0]).unwrap();
    publish(&direct, "/before.md", "x");
    watchers.iter().for_each(|it| it.expect("/before.md"));

    node.expect_warnings(BUCKET_OUTAGE);
    link.cut();
    let (status, body) = node.web("PUT", "/v1/documents/lost.md", "", "x").unwrap();
    assert!(
        status == 503 && body.contains("store-unavailable"),
        "{body}"
    );
    let (status, report) = node.admin_get("/readyz").unwrap();
    assert!(
        status == 503 && report.contains("the bucket is unavailable"),
        "{report}"
    );
    publish(&direct, "/during.md", "x");
    wait_for("every subscription to end", || {
        let (_, metrics) = node.admin_get("/metrics").unwrap();
        metrics.contains("tidings_feed_subscriptions{source=\"documents\"} 0")
    });
    let mut received = String::new();
    stream.read_to_string(&mut received).unwrap();
    assert!(received.contains("\"failed\""), "{received}");

    link.restore();
    watchers.iter().for_each(|it| it.expect("/during.md"));
    assert_eq!(node.admin_get("/readyz").unwrap().0, 200);
}

#[test]
fn a_bus_without_a_bucket_disables_documents() {
    testkit::needs!("nats");
    let cluster = Cluster::new("");
    let node = cluster.node("a");
    for (method, target, body) in [
        ("PUT", "/v1/documents/a.md", "x"),
        ("GET", "/v1/documents/", ""),
        ("GET", "/v1/watch?scope=/", ""),
    ] {
        let (status, body) = node.web(method, target, "", body).unwrap();
        assert!(
            status == 403 && body.contains("`documents.store`"),
            "{body}"
        );
    }
    let arguments = ["fetch", "/a.md", "--insecure", "--url", &node.url()];
    let output = Command::new(BINARY).args(arguments).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("`documents.store`"));
}

#[test]
fn invalid_settings_name_the_key() {
    testkit::needs!("nats");
    let directory = tempfile::tempdir().unwrap();
    for (settings, message) in [
        (
            "[documents]\nstore = 'http://minio:9000/b'",
            "documents.store: expected s3://",
        ),
        (
            "[peers]\nlisten = '127.0.0.1:1'",
            "requires documents.store",
        ),
        (
            "[peers]\nservice = 'peers'",
            "peers.service requires peers.listen",
        ),
        (
            "[peers]\nlisten = '127.0.0.1:1'\naddresses = ['tcp://a']",
            "expected HOST or HOST:PORT",
        ),
    ] {
        std::fs::write(directory.path().join("c.toml"), settings).unwrap();
        let mut command = Command::new(BINARY);
        command.args(["serve", "--check", "--config", "c.toml"]);
        let stderr = command.current_dir(&directory).output().unwrap().stderr;
        let stderr = String::from_utf8_lossy(&stderr);
        assert!(stderr.contains(message), "{stderr}");
    }
}

#[test]
fn a_node_with_another_bucket_or_without_a_protected_path_does_not_start() {
    testkit::needs!("minio", "nats");
    let minio = Minio::shared();
    let cluster = cluster(&minio, "");
    let file = cluster.directory.path().join("protected.toml");
    std::fs::write(&file, "closed = ['/hr/**']").unwrap();
    let protected = [("TIDINGS_AUTH_PROTECTED", file.to_str().unwrap())];
    let _first = cluster.node_with("first", &[], &protected);
    for (prefix, error) in [
        ("mistyped", "correct `documents.store`"),
        (&cluster.name, r#"another node protects "/hr/**""#),
    ] {
        let mut command = Command::new(BINARY);
        command.args(["serve", "--http", "off"]);
        command.args(["--mark", "127.0.0.1:0", "--admin", "127.0.0.1:0"]);
        command.envs(environment(&minio, prefix));
        let output = command.current_dir(&cluster.directory).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains(error), "{stderr}");
    }
    cluster.node_with("second", &[], &protected);
}

#[test]
fn a_bucket_that_cannot_be_opened_ends_the_start_with_the_cause() {
    testkit::needs!("minio", "nats");
    let (minio, directory) = (Minio::shared(), tempfile::tempdir().unwrap());
    let address = minio.address().to_string();
    for (name, value, message) in [
        (
            "AWS_SECRET_ACCESS_KEY",
            "wrong",
            "403 Forbidden: SignatureDoesNotMatch",
        ),
        ("TIDINGS_DOCUMENTS_STORE", "s3://absent", "NoSuchBucket"),
        (
            "AWS_ENDPOINT_URL",
            &address,
            "AWS_ENDPOINT_URL must start with http://",
        ),
        (
            "AWS_ACCESS_KEY_ID",
            "id\n",
            "AWS_ACCESS_KEY_ID contains a line break",
        ),
    ] {
        let mut command = Command::new(BINARY);
        command.args(["serve", "--dev", "--http", "off"]);
        command.args(["--mark", "127.0.0.1:0", "--admin", "127.0.0.1:0"]);
        command
            .envs(environment(&minio, "unopened"))
            .env(name, value);
        let output = command.current_dir(&directory).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{stderr}");
        assert!(
            stderr.contains(message) && !stderr.contains('<'),
            "{stderr}"
        );
    }
}
