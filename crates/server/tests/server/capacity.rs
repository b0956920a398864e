//! Limits that follow the machine, and the rate limits of backends.

use std::path::{Path, PathBuf};
use std::process::Command;

use client::{Client, Draft, Pool, ServerAddress, Trust};
use serde_json::json;
use testkit::process::ServerProcess;
use wire::{DocPath, Metadata};

use crate::access::add_token;
use crate::behind_proxy::Connection;
use crate::token::{printed, said};
use crate::web_callers::{SECRET, in_an_hour, start, web_token};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

/// A script that runs the binary with a soft limit of 64 open files and a hard limit of 400.
fn with_few_files(dir: &Path) -> PathBuf {
    let path = dir.join("tidings");
    let script = format!("#!/bin/sh\nulimit -Sn 64 && ulimit -Hn 400 && exec '{TIDINGS}' \"$@\"");
    // If this process wrote the file, a concurrent fork could keep it open and fail its execution.
    let write = [
        "-c",
        "printf '%s\\n' \"$0\" >\"$1\" && chmod +x \"$1\"",
        &script,
    ];
    assert!(
        Command::new("sh")
            .args(write)
            .arg(&path)
            .status()
            .unwrap()
            .success()
    );
    path
}

#[test]
fn streams_use_the_hard_file_limit_and_leave_room_for_writes_and_probes() {
    let dir = tempfile::tempdir().unwrap();
    let (binary, data) = (with_few_files(dir.path()), dir.path().join("data"));
    let server = ServerProcess::start(binary.to_str().unwrap(), &data, &["--dev"]);
    let mut open = Vec::new();
    for _ in 0..450 {
        let mut connection = Connection::open(server.http());
        let head = connection.send("GET /v1/watch?scope=/", "host: localhost\r\n");
        match &head[9..12] {
            "200" => open.push(connection),
            "503" if head.contains("connection: close") => {}
            _ => panic!("{head}"),
        }
    }
    assert!((250..300).contains(&open.len()), "{} streams", open.len());
    assert_eq!(server.web("GET", "/livez", "", "").unwrap().0, 200);
    assert_eq!(
        server.web("PUT", "/v1/documents/a.md", "", "a").unwrap().0,
        201
    );
}

#[test]
fn a_burst_above_the_connection_limit_waits_and_is_served() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(&dir, "[limits.web]\nconnections = 8\n");
    std::thread::scope(|scope| {
        for _ in 0..32 {
            scope.spawn(|| {
                for _ in 0..50 {
                    assert_eq!(server.web("GET", "/livez", "", "").unwrap().0, 200);
                }
            });
        }
    });
}

#[test]
fn the_effective_limits_are_printed_and_diagnosed() {
    let dir = tempfile::tempdir().unwrap();
    let binary = with_few_files(dir.path());
    let run = |arguments: &[&str], config: &str| {
        std::fs::write(dir.path().join("tidings.toml"), config).unwrap();
        let mut command = Command::new(&binary);
        command.args(arguments).current_dir(&dir).output().unwrap()
    };
    let memory = "[limits]\nmemory_bytes = 1073741824\n";
    let output = run(&["serve", "--print-config"], memory);
    let config: toml::Table = printed(&output).parse().unwrap();
    let limits = &config["limits"];
    assert_eq!(limits["mark"]["watches"].as_integer(), Some(524_288));
    assert_eq!(limits["events"]["subscribers"].as_integer(), Some(524_288));
    assert_eq!(limits["channels"]["topics"].as_integer(), Some(131_072));
    assert_eq!(limits["web"]["connections"].as_integer(), Some(300));

    let too_many = "[limits.mark]\nwatches = 7\n[limits.web]\nconnections = 1000\n";
    let output = run(&["serve", "--print-config"], too_many);
    assert!(printed(&output).contains("\nwatches = 7\n"));
    assert!(
        said(&output).contains("lowered from 1000 to 300"),
        "{output:?}"
    );

    let ports = "[serve]\nmark = '127.0.0.1:0'\nadmin = '127.0.0.1:0'\nhttp = '127.0.0.1:0'\n";
    let report = printed(&run(&["doctor"], ports));
    assert!(
        report.contains("WARN  open files   the limit is 400; up to 300"),
        "{report}"
    );
}

/// Whether a burst of requests with `token` was rate-limited, over HTTP and over QUIC.
async fn is_limited(server: &ServerProcess, token: &str) -> [bool; 2] {
    let is_rejected = |_| server.web("GET", "/v1/whoami", token, "").unwrap().0 == 429;
    let http = (0..30).any(is_rejected);
    let refusals = || {
        let metrics = server.admin_get("/metrics").unwrap().1;
        let series = "tidings_mark_refusals_total{limit=\"rate_per_second\"}";
        metrics
            .lines()
            .find(|it| it.starts_with(series))
            .unwrap()
            .to_owned()
    };
    let before = refusals();
    let client = Client::builder(ServerAddress::new("127.0.0.1", server.mark().port()));
    let client = client
        .trust(Trust::Anyone)
        .pool(&Pool::default())
        .token(token)
        .build();
    let path = DocPath::parse("/a.md").unwrap();
    for number in 0..30 {
        // Small requests and uploads are counted at different points.
        let draft = Draft {
            body: "a".repeat(1 + number % 2 * 20_000).into(),
            expected: None,
            metadata: Metadata::new(),
        };
        let _ = client.publish(&path, &draft).await;
        if refusals() != before {
            return [http, true];
        }
    }
    [http, false]
}

#[tokio::test]
async fn only_a_valid_capability_token_gets_the_backend_rate() {
    let jwt = web_token(SECRET, &json!({ "exp": in_an_hour() }));
    for (backend_rate, others) in [
        ("backend_rate_per_second = 0", &["", "forged", &jwt][..]),
        ("", &[]),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let token = add_token(&dir.path().join("data"), "backend", "/**");
        let rates = format!("rate_per_second = 1\nrate_burst = 3\n{backend_rate}\n");
        let auth = format!("[auth]\njwt_secret = '{SECRET}'\n");
        let server = start(
            &dir,
            &format!("{auth}[limits.mark]\n{rates}[limits.web]\n{rates}"),
        );
        for other in others {
            assert_eq!(is_limited(&server, other).await, [true; 2], "{other}");
        }
        assert_eq!(
            is_limited(&server, &token).await,
            [backend_rate.is_empty(); 2]
        );
    }
}

#[tokio::test]
async fn a_backend_is_not_rate_limited_by_default() {
    let dir = tempfile::tempdir().unwrap();
    let token = add_token(&dir.path().join("data"), "backend", "/**");
    let server = start(
        &dir,
        "[limits.mark]\nrate_burst = 1\n[limits.web]\nrate_burst = 1\n",
    );
    assert_eq!(is_limited(&server, &token).await, [false; 2]);
}
