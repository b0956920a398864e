//! `tidings migrate` from a real data directory, and `doctor` and `new-epoch` on a cluster.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, Ordering::SeqCst};
use std::thread;

use serde_json::Value;
use testkit::minio::{BUCKET, Minio};
use testkit::process::{ServerProcess, wait_for};

use super::{BINARY, Cluster};
use crate::channel_history::CHANNELS;

/// More than the uploads that run at once.
const VERSIONS: usize = 160;

const OLD_CONFIG: &str = r#"
serve.data = "old"
database.url = "sqlite:app.db"
events.shards = 2
"#;

fn cluster(minio: &Minio, settings: &str) -> Cluster {
    let mut cluster = Cluster::new(settings);
    let store = format!("s3://{BUCKET}/{}", cluster.name);
    cluster.environment = minio.environment();
    (cluster.environment).push(("TIDINGS_DOCUMENTS_STORE".into(), store));
    cluster
}

fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = Command::new(BINARY);
    command.env_clear().envs(cluster.environment.clone());
    let command_line = command.args(line.split_whitespace());
    command_line.current_dir(&cluster.directory);
    command
}

#[track_caller]
fn run(code: i32, command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{command:?}: {output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[track_caller]
fn request(server: &ServerProcess, method: &str, path: &str, body: &str) -> Value {
    let (status, body) = server.web(method, path, "", body).unwrap();
    assert!(status < 300, "{method} {path}: {status} {body}");
    serde_json::from_str(&body).unwrap()
}

/// Runs `command` through a proxy to `service`, and kills it once it has sent `budget` bytes.
fn interrupt(service: SocketAddr, budget: isize, command: impl FnOnce(SocketAddr) -> Command) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = command(listener.local_addr().unwrap());
    let mut child = command.stderr(Stdio::null()).spawn().unwrap();
    let budget = Arc::new(AtomicIsize::new(budget));
    listener.set_nonblocking(true).unwrap();
    wait_for("the migration to stall", || {
        assert!(child.try_wait().unwrap().is_none());
        for mut client in listener.incoming().map_while(Result::ok) {
            client.set_nonblocking(false).unwrap();
            let (mut server, budget) = (TcpStream::connect(service).unwrap(), budget.clone());
            let mut responses = (server.try_clone().unwrap(), client.try_clone().unwrap());
            thread::spawn(move || {
                let _ = io::copy(&mut responses.0, &mut responses.1);
                responses.1.shutdown(Shutdown::Both)
            });
            thread::spawn(move || {
                let mut buffer = [0; 4096];
                while let Ok(len @ 1..) = client.read(&mut buffer) {
                    if budget.fetch_sub(len.cast_signed(), SeqCst) > 0 {
                        server.write_all(&buffer[..len])?;
                    }
                }
                server.shutdown(Shutdown::Both)
            });
        }
        budget.load(SeqCst) <= 0
    });
    child.kill().and_then(|()| child.wait()).unwrap();
}

/// Every version of the documents, and every event.
fn contents(cluster: &Cluster, server: &ServerProcess) -> Vec<String> {
    let url = server.http_url();
    let lines = [
        "versions /notes/0.md",
        "fetch /notes/7.md",
        "list /notes/",
        "events read o/t/0",
        "events read o/t/1",
    ];
    let output = |line| run(0, &mut command(cluster, &format!("{line} --url {url}")));
    lines.map(output).into()
}

/// Kills one run while it copies documents, and the next while it copies events.
fn interrupt_both_copies(cluster: &Cluster, minio: &Minio, migrate: &dyn Fn() -> Command) {
    interrupt(minio.address(), 200_000, |proxy| {
        let mut command = migrate();
        command.envs(Minio::environment_at(proxy));
        command
    });
    let nats = cluster.nats.addresses()[0];
    interrupt(nats, 3_500_000, |proxy| {
        let mut command = migrate();
        command.env("TIDINGS_BUS_URL", format!("nats://{proxy}"));
        command
    });
}

#[test]
fn an_interrupted_migration_resumes_and_keeps_data_and_cursors() {
    testkit::needs!("minio", "nats");
    let minio = Minio::shared();
    let cluster = cluster(&minio, "");
    let root = cluster.directory.path();
    fs::write(root.join("old.toml"), OLD_CONFIG).unwrap();
    let mut old = ServerProcess::start_with_env(
        BINARY,
        &root.join("old"),
        &["--dev"],
        &[("TIDINGS_EVENTS_SHARDS".into(), "2".into())],
    );
    let put = |server: &ServerProcess, n: usize| {
        let path = format!("/v1/documents/notes/{}.md", n % 8);
        request(server, "PUT", &path, &format!("{n:1000}"))
    };
    let large = format!(r#"{{"type":"t","data":"{}"}}"#, "x".repeat(900_000));
    let append = |server: &ServerProcess, n: usize, event: &str| {
        request(server, "POST", &format!("/v1/events/o/t/{}", n % 2), event)
    };
    let documents: Vec<_> = (0..VERSIONS).map(|n| put(&old, n)).collect();
    let events: Vec<_> = (0..6).map(|n| append(&old, n, &large)).collect();
    let before = contents(&cluster, &old);
    let migrate = || {
        command(
            &cluster,
            "migrate --config old.toml --to-config tidings.toml",
        )
    };
    assert!(run(1, &mut migrate()).contains("stop the server"));
    old.stop();
    let protect = "token add --read /private/** --data old";
    run(0, &mut command(&cluster, protect));
    let output = run(1, migrate().env("TIDINGS_EVENTS_SHARDS", "3"));
    assert!(output.contains("has 2 shards"), "{output}");
    assert!(run(1, &mut migrate()).contains("/private/** would be public"));
    let migrate = || {
        let mut command = migrate();
        command.env("TIDINGS_AUTH_PROTECTED", "old/.tidings/closed.toml");
        command
    };
    interrupt_both_copies(&cluster, &minio, &migrate);
    let serve = "serve --data early --mark 127.0.0.1:0 --http 127.0.0.1:0 --admin 127.0.0.1:0";
    assert!(run(1, &mut command(&cluster, serve)).contains("incomplete"));
    let output = run(0, &mut migrate());
    let skipped = format!("{VERSIONS} were already there");
    for text in [&skipped, "8 changes", "one gap", "app.db", "auth.tokens"] {
        assert!(output.contains(text), "{output}");
    }

    let node = cluster.node("new");
    assert!(contents(&cluster, &node) == before);
    assert_eq!(append(&node, 0, r#"{"type":"t"}"#)["version"], 4);
    for (scope, written) in [
        ("/", &documents[VERSIONS - 2]),
        ("events:o/t/0", &events[4]),
    ] {
        let (since, url) = (written["cursor"].as_str().unwrap(), node.http_url());
        let flags = format!("--since {since} --fail-on-gap --exit-after 1 --url {url}");
        run(0, &mut command(&cluster, &format!("watch {scope} {flags}")));
    }
    put(&node, VERSIONS);
    run(0, &mut migrate());
    old.expect_warnings(&[
        "were migrated to a bucket",
        "starting a new epoch",
        "--dev ignores the tokens file",
    ]);
    old.restart();
    assert!(contents(&cluster, &old) == before);
}

/// Whether a watch of `scope` on `node` from the cursor of `written` begins with a gap.
fn is_gap(cluster: &Cluster, node: &ServerProcess, scope: &str, written: &Value) -> bool {
    let (since, url) = (written["cursor"].as_str().unwrap(), node.http_url());
    let line = format!("watch {scope} --since {since} --json --exit-after 1 --url {url}");
    let output = command(cluster, &line)
        .arg("--fail-on-gap")
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(text.contains("gap"), !output.status.success(), "{text}");
    !output.status.success()
}

#[test]
fn a_migrated_server_writes_in_a_new_epoch_and_can_be_migrated_again() {
    testkit::needs!("minio", "nats");
    let minio = Minio::shared();
    let cluster = cluster(&minio, "");
    let mut old = ServerProcess::start(BINARY, &cluster.directory.path().join("old"), &["--dev"]);
    let put = |server: &ServerProcess, body| request(server, "PUT", "/v1/documents/a.md", body);
    let migrate = |code| {
        let line = "migrate --config old.toml --to-config tidings.toml";
        run(code, &mut command(&cluster, line))
    };
    fs::write(
        cluster.directory.path().join("old.toml"),
        "serve.data = 'old'",
    )
    .unwrap();
    put(&old, "1");
    old.stop();
    migrate(0);
    old.expect_warnings(&["were migrated to a bucket", "starting a new epoch"]);
    old.restart();
    let migrated = put(&old, "2");
    old.stop();
    assert!(migrate(0).contains("with 2 versions"));

    old.restart();
    let stray = put(&old, "stray");
    assert!(old.log().contains("were migrated"), "{}", old.log());
    old.stop();
    let node = cluster.node("new");
    put(&node, "3");
    put(&node, "4");
    assert!(!is_gap(&cluster, &node, "/", &migrated));
    assert!(is_gap(&cluster, &node, "/", &stray));
    assert!(migrate(1).contains("diverged"));
}

#[test]
fn new_epoch_keeps_the_data_and_only_the_cursors_of_the_event_log() {
    testkit::needs!("minio", "nats");
    let minio = Minio::shared();
    let cluster = cluster(&minio, CHANNELS);
    let write = |node: &ServerProcess, n: usize| {
        let (event, message) = (r#"{"type":"t"}"#, r#"{"event":"message","data":1}"#);
        let document = request(node, "PUT", "/v1/documents/a.md", &n.to_string());
        let event = request(node, "POST", "/v1/events/o/t/0", event);
        assert_eq!([&document["version"], &event["version"]], [n, n]);
        let message = request(node, "POST", "/v1/channels/room", message);
        [
            ("/", document),
            ("events:o/t/0", event),
            ("channel:room", message),
        ]
    };
    assert!(run(1, &mut command(&cluster, "new-epoch")).contains("no streams"));
    let mut node = cluster.node("a");
    let written = write(&node, 1);
    node.stop();
    run(0, &mut command(&cluster, "new-epoch"));
    node.restart();
    write(&node, 2);
    for (scope, written) in &written {
        let is_kept = scope.starts_with("events:");
        assert_eq!(is_gap(&cluster, &node, scope, written), !is_kept, "{scope}");
    }
    let written = write(&node, 3);
    node.stop();
    run(0, &mut command(&cluster, "new-epoch --all-cursors"));
    node.restart();
    write(&node, 4);
    for (scope, written) in &written {
        assert!(is_gap(&cluster, &node, scope, written), "{scope}");
    }
}

#[test]
fn the_doctor_checks_the_bus_and_the_bucket_and_the_alerts_name_metrics_of_the_bus() {
    testkit::needs!("minio", "nats");
    let minio = Minio::shared();
    let listeners = "[serve]\nmark = '127.0.0.1:0'\nhttp = '127.0.0.1:0'\nadmin = '127.0.0.1:0'";
    let cluster = cluster(&minio, listeners);
    let metrics = cluster.node("tidings-data").admin_get("/metrics");
    let metrics = metrics.unwrap().1;
    let alerts = include_str!("../../../../../deploy/helm/tidings/files/alerts.yaml");
    let names = alerts.split(['(', '{', ' ']);
    let names: Vec<_> = names.filter(|it| it.starts_with("tidings_bus_")).collect();
    assert!(!names.is_empty() && names.iter().all(|it| metrics.contains(it)));
    assert!(metrics.contains(r#"tidings_ready{component="bus"} 1"#));

    assert!(run(1, &mut command(&cluster, "backup b.tar")).contains("only caches"));
    let added = run(
        0,
        &mut command(&cluster, "token add --read /hr/** --data x"),
    );
    assert!(added.contains("public on the other nodes"), "{added}");

    let output = run(0, &mut command(&cluster, "doctor --data new-node"));
    let has = |output: &str, line| output.lines().any(|it| it.starts_with(line));
    assert!(
        has(&output, "WARN  bus") && has(&output, "OK    bucket"),
        "{output}"
    );
    let mut doctor = command(&cluster, "doctor");
    doctor.env("TIDINGS_BUS_CREDS", "missing.creds");
    let output = run(1, doctor.env("AWS_SECRET_ACCESS_KEY", "wrong"));
    assert!(
        has(&output, "BAD   bus") && has(&output, "BAD   bucket"),
        "{output}"
    );
}
