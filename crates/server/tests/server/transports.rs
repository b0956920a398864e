//! Every client command gives the same result for `http://`, `https://` and `mark://`.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use client::http::HttpClient;
use client::{Draft, Notice, Which};
use testkit::process::ServerProcess;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use wire::{DocPath, Target};

use crate::token::{printed, token};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

const CONFIG: &str = "[channels.room]\npolicy = 'true'\nevents = ['ping']\n";

/// Commands, with `|` between their arguments, and their exit codes.
const SCRIPT: &[(&str, i32)] = &[
    (
        "publish|/n/a b?%+é.md|one.md|--tag|tea|--title|A+b é|--meta|x-y=1 %2",
        0,
    ),
    ("fetch|/n/a b?%+é.md|--json", 0),
    ("publish|/n/a.md|one.md|--expect|0", 0),
    ("publish|/n/a.md|one.md|--json", 0),
    ("publish|/n/a.md|two.md|--expect|7", 1),
    ("publish|/n/a.md|two.md|--meta|Upper=1", 1),
    ("publish|/n/a.txt|two.md", 1),
    ("append|/n/a.md|two.md", 0),
    ("append|/n/missing.md|two.md", 1),
    ("fetch|/n/a.md", 0),
    ("fetch|/n/a.md@1|--json", 0),
    ("fetch|/n/a.md/v1", 0),
    ("fetch|/n/a.md@9", 1),
    ("versions|/n/a.md", 0),
    ("publish|/n/a.md|two.md|--retention|1", 0),
    ("versions|/n/a.md", 0),
    ("archive|/n/a.md", 0),
    ("fetch|/n/a.md", 1),
    ("list|/n|--archived|--long", 0),
    ("archive|/n/a.md|--undo", 0),
    ("import|notes|/m", 0),
    ("import|notes|/m", 0),
    ("fetch|/m", 0),
    ("list|/|--json", 0),
    ("list|/missing", 1),
    ("lookup|tea|--filter|x-y=1 %2|--json", 0),
    ("lookup|--in|/m|--limit|5000", 0),
    ("export|out|/m", 0),
    ("fetch|/private/a.md|--token|", 4),
    ("publish|/n/a.md|one.md|--token|wrong", 4),
    ("emit|channel:room|ping|--json", 0),
    ("watch|channel:room|--until-caught-up", 0),
    ("hold|publish|prices|1|--json", 0),
    ("events|list", 0),
];

/// Runs the script against a new server, and returns the output without timestamps and cursors.
fn transcript(scheme: &str) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    let (data, config) = (dir.path().join("data"), dir.path().join("server.toml"));
    let tls = scheme == "https";
    fs::write(&config, format!("serve.tls = {tls}\n{CONFIG}")).unwrap();
    fs::create_dir(dir.path().join("notes")).unwrap();
    for name in ["one.md", "two.md", "notes/index.md"] {
        fs::write(dir.path().join(name), format!("# {name}\n")).unwrap();
    }
    let permissions = [
        "add",
        "--publish=/**",
        "--publish=/.channels/room",
        "--publish=/.holds/**",
        "--read",
        "/private/",
        "--read",
        "/.events/**",
    ];
    // With its newline, as a secret manager would pass it.
    let secret = printed(&token(&data, &permissions));
    let server = ServerProcess::start(TIDINGS, &data, &["--config", config.to_str().unwrap()]);
    let url = match scheme {
        "mark" => server.url(),
        _ => format!("{scheme}://{}\r\n", server.http()),
    };
    let run = |(line, code): &(&str, i32)| {
        let output = Command::new(TIDINGS)
            .args(line.split('|'))
            .current_dir(&dir)
            .env("TIDINGS_HOME", dir.path().join("home"))
            .env("TIDINGS_TOKEN", &secret)
            .env("TIDINGS_URL", &url)
            .output()
            .unwrap();
        assert_eq!(
            output.status.code(),
            Some(*code),
            "{url} {line}: {output:?}"
        );
        let stdout = printed(&output);
        let is_volatile = |word: &str| {
            matches!(word.as_bytes().get(12), Some(b':' | b'-')) || word.ends_with('Z')
        };
        let mask = |word: &str| match is_volatile(word) {
            true => format!("<{} bytes>", word.len()),
            false => word.to_owned(),
        };
        let words: Vec<_> = stdout.split(['"', '\t', '\n']).map(mask).collect();
        format!("{line} -> {}", words.join(" "))
    };
    let transcript = SCRIPT.iter().map(run).collect();
    assert_eq!(
        fs::read(dir.path().join("out/index.md")).unwrap(),
        b"# notes/index.md\n"
    );
    transcript
}

#[test]
fn commands_give_the_same_results_with_every_scheme() {
    let expected = transcript("mark");
    for scheme in ["http", "https"] {
        for (found, expected) in transcript(scheme).iter().zip(&expected) {
            assert_eq!(found, expected, "{scheme}");
        }
    }
}

fn start(dir: &Path) -> ServerProcess {
    ServerProcess::start(TIDINGS, &dir.join("data"), &["--dev"])
}

fn documents(url: &str) -> client::Client {
    HttpClient::new(url.parse().unwrap()).documents()
}

fn draft(body: &'static str) -> Draft {
    Draft {
        body: body.into(),
        ..Draft::default()
    }
}

/// A proxy under `/live` that replaces the response to the first POST with a 502.
async fn failing_proxy(listener: TcpListener, server: SocketAddr) {
    let mut has_failed = false;
    loop {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut request = String::new();
        while !request.ends_with(if request.starts_with("POST") {
            "two"
        } else {
            "\r\n\r\n"
        }) {
            request.push(client.read_u8().await.unwrap().into());
        }
        assert!(request.contains(" /live/v1/"), "{request}");
        let request = request.replacen("/live", "", 1);
        let request = request.replacen("\r\n", "\r\nconnection: close\r\n", 1);
        let mut upstream = TcpStream::connect(server).await.unwrap();
        upstream.write_all(request.as_bytes()).await.unwrap();
        let mut response = Vec::new();
        upstream.read_to_end(&mut response).await.unwrap();
        if request.starts_with("POST") && !std::mem::replace(&mut has_failed, true) {
            response = b"HTTP/1.1 502 Bad Gateway\r\nconnection: close\r\n\r\n".to_vec();
        }
        client.write_all(&response).await.unwrap();
    }
}

#[tokio::test]
async fn an_append_whose_response_a_proxy_lost_is_applied_once() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(dir.path());
    let path = DocPath::parse("/a.md").unwrap();
    let direct = documents(&server.http_url());
    direct.publish(&path, &draft("one")).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxied = documents(&format!("http://{}/live/", listener.local_addr().unwrap()));
    tokio::spawn(failing_proxy(listener, server.http()));
    let written = proxied.append(&path, &draft("two")).await.unwrap();
    let stored = direct.fetch(&path, Which::Current).await.unwrap();
    assert_eq!((written.version, &stored.body[..]), (2, &b"one\ntwo"[..]));
    let by_hash = proxied.fetch_content(stored.content_hash).await.unwrap();
    assert_eq!(by_hash.body, stored.body);
}

#[tokio::test]
async fn a_watch_over_http_reports_a_gap_and_resumes_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = start(dir.path());
    let client = documents(&server.http_url());
    let (scope, foreign) = (
        Target::parse(b"/n/").unwrap().into(),
        "0a:7".parse().unwrap(),
    );
    let mut watch = client.watch(&scope, Some(&foreign)).await.unwrap();
    let mut next = async || loop {
        match watch.next().await.unwrap() {
            Notice::Change(change) => return change.path.to_string(),
            Notice::Gap(gap) => return format!("gap {:?}", gap.reason),
            Notice::Position(_) => {}
        }
    };
    assert_eq!(next().await, "gap Some(Epoch)");
    for path in ["/n/a.md", "/n/b.md"] {
        let (status, _) = server
            .web("PUT", &format!("/v1/documents{path}"), "", "x")
            .unwrap();
        assert_eq!(status, 201);
        assert_eq!(next().await, path);
        server.kill();
        server.restart();
    }
}

#[tokio::test]
async fn a_watch_over_http_outlasts_refused_connections() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = start(dir.path());
    let client = documents(&server.http_url());
    let scope = Target::parse(b"/n/").unwrap().into();
    let mut watch = client.watch(&scope, None).await.unwrap();
    server.kill();
    // The clock now jumps to each retry.
    tokio::time::pause();
    let end = async {
        loop {
            if let Err(error) = watch.next().await {
                return error;
            }
        }
    };
    let ended = tokio::time::timeout(std::time::Duration::from_secs(600), end).await;
    assert!(ended.is_err(), "{ended:?}");
}
