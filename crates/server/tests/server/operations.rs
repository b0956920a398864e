//! What an operator relies on: metrics that start at 0, a memory budget that spares existing
//! connections, and no rate limit in development mode.

use std::fs;
use std::time::Duration;

use client::{Client, Draft, Notice, Pool, ServerAddress, Trust};
use testkit::process::{ServerProcess, wait_for};
use wire::{DocPath, DocumentScope, Metadata};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

/// A client with a connection of its own.
fn client_of(server: &ServerProcess) -> Client {
    let mark = server.mark();
    Client::builder(ServerAddress::new(&mark.ip().to_string(), mark.port()))
        .trust(Trust::Anyone)
        .pool(&Pool::default())
        .build()
}

fn everything() -> DocumentScope {
    DocumentScope {
        path: DocPath::root(),
        subtree: true,
    }
}

fn draft(body: &str) -> Draft {
    Draft {
        body: body.to_owned().into(),
        expected: None,
        metadata: Metadata::new(),
    }
}

fn metrics(server: &ServerProcess) -> String {
    server.admin_get("/metrics").unwrap().1
}

#[test]
fn every_cause_has_its_series_before_it_came_up() {
    let dir = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &[]);
    let text = metrics(&server);
    for series in [
        "tidings_mark_gaps_total{reason=\"lapped\"} 0",
        "tidings_mark_refusals_total{limit=\"memory\"} 0",
        "tidings_mark_watches_ended_total{cause=\"stalled\"} 0",
        "tidings_stream_gaps_total{reason=\"lapped\"} 0",
        "tidings_web_links_total{outcome=\"failed\"} 0",
        "tidings_feed_gaps_total{source=\"documents\",reason=\"hole\"} 0",
        "tidings_feed_cursors_refused_total{source=\"documents\",reason=\"too-old\"} 0",
        "tidings_auth_reloads_total{outcome=\"kept\"} 0",
        "tidings_certificate_reloads_total{outcome=\"kept\"} 0",
    ] {
        assert!(
            text.contains(&format!("{series}\n")),
            "{series} in:\n{text}"
        );
    }
}

#[test]
fn a_certificate_that_has_ended_is_served_and_told() {
    let dir = tempfile::tempdir().unwrap();
    let private = dir.path().join(".tidings");
    fs::create_dir(&private).unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let certificate = params.self_signed(&key).unwrap();
    fs::write(private.join("cert.pem"), certificate.pem()).unwrap();
    fs::write(private.join("key.pem"), key.serialize_pem()).unwrap();
    let server = ServerProcess::start(TIDINGS, dir.path(), &["--dev"]);
    let told = "the certificate expired at 2001-01-01T00:00:00Z";
    assert!(server.log().contains(told), "{}", server.log());
    server.expect_warnings(&[told]);
    server.signal("HUP");
    wait_for("the warning again", || {
        server.log().matches(told).count() == 2
    });
}

// P11, P12
#[tokio::test]
#[cfg_attr(
    not(debug_assertions),
    ignore = "only a debug build accepts a memory reading"
)]
async fn above_the_memory_budget_newcomers_are_refused_and_those_who_are_here_are_served() {
    const BUDGET_BYTES: usize = 1 << 30;

    let dir = tempfile::tempdir().unwrap();
    let statm = dir.path().join("statm");
    let set_resident_bytes = |bytes: usize| {
        // The server must never read half a file.
        let next = statm.with_extension("next");
        fs::write(&next, format!("0 {} 0", bytes / rustix::param::page_size())).unwrap();
        fs::rename(next, &statm).unwrap();
    };
    set_resident_bytes(BUDGET_BYTES / 2);
    let environment = [
        (
            "TIDINGS_LIMITS_MEMORY_BYTES".to_owned(),
            BUDGET_BYTES.to_string(),
        ),
        ("TIDINGS_TEST_STATM".to_owned(), statm.display().to_string()),
    ];
    let data = dir.path().join("data");
    let server = ServerProcess::start_with_env(TIDINGS, &data, &["--dev"], &environment);
    server.expect_warnings(&["limits.memory_bytes exceeded"]);
    let client = client_of(&server);
    let mut watch = client.watch(&everything(), None).await.unwrap();

    set_resident_bytes(2 * BUDGET_BYTES);
    wait_for("the budget to be passed", || {
        metrics(&server).contains("tidings_memory_over 1\n")
    });
    assert!(client_of(&server).watch(&everything(), None).await.is_err());
    let refused = client.watch(&everything(), None).await.unwrap_err();
    assert!(format!("{refused:?}").contains("memory"), "{refused:?}");
    let large = draft(&"x".repeat(256 << 10));
    let path = DocPath::parse("/large.md").unwrap();
    assert!(client.publish(&path, &large).await.is_err());
    let path = DocPath::parse("/small.md").unwrap();
    client.publish(&path, &draft("small")).await.unwrap();
    loop {
        let next = tokio::time::timeout(Duration::from_secs(60), watch.next());
        if let Notice::Change(change) = next.await.unwrap().unwrap() {
            assert_eq!(change.path, path);
            break;
        }
    }
    let (status, body) = server.admin_get("/readyz").unwrap();
    assert_eq!(status, 503, "{body}");
    assert!(body.contains("\"over\":true"), "{body}");
    assert!(!metrics(&server).contains("tidings_mark_refusals_total{limit=\"memory\"} 0\n"));

    set_resident_bytes(BUDGET_BYTES / 2);
    wait_for("memory to be free again", || {
        metrics(&server).contains("tidings_memory_over 0\n")
    });
    client_of(&server).watch(&everything(), None).await.unwrap();
}

#[tokio::test]
async fn in_dev_mode_a_burst_is_not_slowed_unless_somebody_set_a_rate() {
    let dir = tempfile::tempdir().unwrap();
    let path = DocPath::parse("/a.md").unwrap();
    let free = "tidings_mark_refusals_total{limit=\"rate_per_second\"} 0\n";
    let burst = async |server: &ServerProcess| {
        let client = client_of(server);
        client.publish(&path, &draft("a")).await.unwrap();
        for count in 1..=300 {
            // With a rate some are refused.
            let _ = client.versions(&path, None).await;
            if count % 50 == 0 && !metrics(server).contains(free) {
                break;
            }
        }
        metrics(server)
    };
    let server = ServerProcess::start(TIDINGS, &dir.path().join("free"), &["--dev"]);
    assert!(burst(&server).await.contains(free));
    let file = dir.path().join("tidings.toml");
    // Low enough that a busy machine exceeds it too.
    fs::write(&file, "[limits.mark]\nrate_per_second = 10\n").unwrap();
    let arguments = ["--dev", "--config", file.to_str().unwrap()];
    let server = ServerProcess::start(TIDINGS, &dir.path().join("bound"), &arguments);
    assert!(!burst(&server).await.contains(free));
}

#[tokio::test]
async fn the_log_names_connection_request_and_scope_and_no_payload() {
    const BODY: &str = "a-body-that-is-nobodys-business";
    const AGENT: &str = "an-agent-that-is-nobodys-business";

    let dir = tempfile::tempdir().unwrap();
    let arguments = ["--dev", "--log", "warn,quic=debug"];
    let mut server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &arguments);
    let client = client_of(&server);
    let watch = client.watch(&everything(), None).await.unwrap();
    let path = DocPath::parse("/notes/tea.md").unwrap();
    let draft = Draft {
        metadata: [("agent", AGENT)].into_iter().collect(),
        ..draft(BODY)
    };
    client.publish(&path, &draft).await.unwrap();
    drop(watch);
    server.stop();
    let log = server.log();
    for part in [
        "connection{id=",
        "remote=127.0.0.1:",
        "request{verb=PUBLISH path=/notes/tea.md}",
        "watch started scope=/",
        "watch ended scope=/ cause=",
    ] {
        assert!(log.contains(part), "{part} in:\n{log}");
    }
    assert!(!log.contains(BODY) && !log.contains(AGENT), "{log}");
}

#[tokio::test]
async fn a_source_that_is_not_required_does_not_decide_on_readiness() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("tidings.toml");
    fs::write(&file, "[documents]\nrequired = false\n").unwrap();
    let arguments = ["--dev", "--config", file.to_str().unwrap()];
    let server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &arguments);
    for path in ["/readyz", "/readyz/documents"] {
        assert_eq!(server.admin_get(path).unwrap().0, 200);
    }
    assert_eq!(server.admin_get("/readyz/nothing").unwrap().0, 404);
}
