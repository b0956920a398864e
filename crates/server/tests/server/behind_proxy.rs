//! The server behind a reverse proxy, and pages on other origins.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use client::http::HttpUrl;
use serde_json::{Value, json};
use testkit::process::ask;

use crate::access::add_token;
use crate::web_callers::{SECRET, in_an_hour, start, subscribe, web_token};

pub(crate) const PROXIED: &str = "host: app.example\r\nx-forwarded-for: 192.0.2.1\r\n";

/// One HTTP/1.1 connection, on which only the heads of responses are read.
pub(crate) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(crate) fn open(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        let timeout = Some(Duration::from_secs(60));
        stream.set_read_timeout(timeout).unwrap();
        Self(BufReader::new(stream))
    }

    /// Sends a request such as `GET /`, and returns the status line and headers of the response.
    pub(crate) fn send(&mut self, request: &str, headers: &str) -> String {
        let request = format!("{request} HTTP/1.1\r\n{headers}\r\n");
        self.0.get_mut().write_all(request.as_bytes()).unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(self.0.read_line(&mut head).unwrap(), 0, "{request}");
        }
        head
    }
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = head.lines().filter_map(|line| line.split_once(": "));
    headers.find(|it| it.0 == name).map(|it| it.1)
}

#[test]
fn only_a_trusted_proxy_chooses_the_address_that_limits_count() {
    for (proxy, is_trusted) in [("127.0.0.0/8", true), ("10.0.0.1", false)] {
        let dir = tempfile::tempdir().unwrap();
        let config = format!(
            "[serve]\ntrusted_proxies = ['{proxy}']\n\
             [limits.web]\nrate_per_second = 1\nrate_burst = 2\n"
        );
        let server = start(&dir, &config);
        let is_served = |addresses: String| {
            let header = format!("x-forwarded-for: {addresses}\r\n");
            let response = ask(server.http(), "GET", "/v1/whoami", &header, "");
            response.unwrap().0 == 200
        };
        let distinct = (0..50).all(|it| is_served(format!("192.0.2.{it}")));
        assert_eq!(distinct, is_trusted, "{proxy}");
        let forged = |it| is_served(format!("198.51.100.{it}, 192.0.2.99"));
        assert!(!(0..50).all(forged), "{proxy}");
    }
}

#[test]
fn a_trusted_proxy_has_no_connection_limit_of_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let config = "[serve]\ntrusted_proxies = ['localhost']\n\
                  [limits.web]\nconnections_per_address = 1\n";
    let server = start(&dir, config);
    for mut connection in [(); 3]
        .map(|()| Connection::open(server.http()))
        .into_iter()
        .rev()
    {
        assert!(
            connection
                .send("GET /livez", PROXIED)
                .starts_with("HTTP/1.1 200")
        );
    }
}

#[test]
fn generated_urls_stay_below_the_path_prefix() {
    for (config, forwarded_prefix) in [
        ("", ""),
        ("[serve]\npath_prefix = 'realtime/'\n", ""),
        ("[serve]\npath_prefix = '/realtime'\n", "/realtime"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let server = start(&dir, config);
        let get = |path: &str| {
            let (path, header) = (format!("{forwarded_prefix}{path}"), "via: 1.1 proxy\r\n");
            let (status, body) = ask(server.http(), "GET", &path, header, "").unwrap();
            assert_eq!(status, 200, "{config}{path}");
            body
        };
        // The path on the server that a link on the page `from` leads to.
        let follow = |from: &str, link: &str| {
            let page: HttpUrl = format!("http://a/realtime{from}").parse().unwrap();
            let url = page.redirect(link).unwrap().to_string();
            let mut segments = Vec::new();
            for segment in url.split('/').filter(|it| *it != ".") {
                match segment {
                    ".." => drop(segments.pop()),
                    _ => segments.push(segment),
                }
            }
            let url = segments.join("/");
            url.strip_prefix("http://a/realtime")
                .expect(&url)
                .to_owned()
        };
        let request = format!("GET {forwarded_prefix}/");
        let redirect = Connection::open(server.http()).send(&request, PROXIED);
        assert_eq!(
            follow("/", header(&redirect, "location").unwrap()),
            "/status"
        );
        for page in ["/status", "/status/", "/queries", "/v1/docs"] {
            let html = get(page);
            let rest = html.replace("\"/realtime/", "");
            assert!(!rest.contains("(\"/") && !rest.contains("(`/"), "{page}");
            let links = html
                .split("href=\"")
                .skip(1)
                .filter_map(|it| it.split('"').next());
            let links: Vec<_> = links.filter(|it| it.starts_with(['.', '/'])).collect();
            assert!(!links.is_empty(), "{page}");
            for link in links {
                get(&follow(page, link));
            }
        }
        let document: Value = serde_json::from_str(&get("/v1/openapi.json")).unwrap();
        let base = document["servers"][0]["url"].as_str().unwrap();
        assert_eq!(follow("/v1/openapi.json", base), "");
    }
}

#[test]
fn credentials_and_cookies_of_other_programs_are_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let config = format!("[auth]\njwt_secret = '{SECRET}'\ncookie = 'session'\n");
    let server = start(&dir, &config);
    let groups = vec!["00000000-0000-4000-8000-000000000000"; 200];
    let claims = json!({ "rooms": [1], "groups": groups, "exp": in_an_hour() });
    let token = web_token(SECRET, &claims);
    assert!(token.len() > 10_000);
    let basic = "authorization: Basic eDp5\r\n";
    for (headers, expected) in [
        (format!("{basic}cookie: session={token}\r\n"), "200"),
        (format!("{basic}authorization: Bearer {token}\r\n"), "200"),
        (format!("cookie: city=Zürich; session={token}\r\n"), "200"),
        (format!("cookie: session=\"{token}\"\r\n"), "200"),
        (basic.to_owned(), "403"),
        (format!("{basic}cookie: session=forged\r\n"), "401"),
    ] {
        let request = "GET /v1/watch?scope=channel:room%3Fid%3D1";
        let head = Connection::open(server.http()).send(request, &format!("{PROXIED}{headers}"));
        assert_eq!(&head[9..12], expected, "{headers:.60}");
    }
    let socket = format!(
        "{PROXIED}{basic}connection: upgrade\r\nupgrade: websocket\r\n\
         sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
    );
    let head = Connection::open(server.http()).send("GET /v1/socket", &socket);
    assert!(head.starts_with("HTTP/1.1 101"), "{head}");
    assert!(subscribe(&server, &token, "channel:room?id=1").contains(r#""t":"ack""#));
}

#[test]
fn listed_origins_can_read_metadata_and_others_are_logged_once() {
    let dir = tempfile::tempdir().unwrap();
    let config = "[serve]\norigins = ['https://*.App.example:443/', 'https://*']\n";
    let server = start(&dir, config);
    let token = add_token(&dir.path().join("data"), "editor", "/a.md");
    server
        .web("PUT", "/v1/documents/a.md", &token, "old")
        .unwrap();
    let send = |request: &str, origin: &str| {
        let headers = format!("{PROXIED}origin: {origin}\r\nauthorization: Bearer {token}\r\n");
        Connection::open(server.http()).send(request, &headers)
    };
    let (allowed, allow) = ("https://www.app.example", "access-control-allow-origin");
    let head = send("GET /v1/documents/a.md", allowed);
    assert_eq!(header(&head, allow), Some(allowed));
    let exposed = header(&head, "access-control-expose-headers")
        .unwrap()
        .to_lowercase();
    assert!(header(&head, "tidings-meta-type").is_some(), "{head}");
    for line in head.lines().filter(|line| line.starts_with("tidings-")) {
        assert!(exposed.contains(line.split(':').next().unwrap()), "{line}");
    }
    testkit::server_log::assert_quiet(&server.log(), &[]);
    server.expect_warnings(&[r#"origin "https://b.example" is not allowed"#]);
    for _ in 0..3 {
        assert_eq!(
            header(&send("GET /v1/whoami", "https://b.example"), allow),
            None
        );
    }
    let log = server.log();
    let warning = "origin \"https://b.example\" is not allowed on host \"app.example\"; add it to \
                   serve.origins, which is [\"https://*.app.example\", \"https://*\"]";
    assert_eq!(log.matches(warning).count(), 1, "{log}");
    assert!(
        log.contains("https://* in serve.origins matches no origin"),
        "{log}"
    );
}

#[test]
fn an_idle_connection_outlives_the_head_timeout_and_a_slow_head_does_not() {
    let dir = tempfile::tempdir().unwrap();
    let config = "[limits.web]\nhead_timeout_ms = 1000\nkeep_alive_timeout_ms = 600000\n";
    let server = start(&dir, config);
    let used = || {
        let mut connection = Connection::open(server.http());
        connection.send("HEAD /livez", PROXIED);
        connection
    };
    let (mut idle, mut slow) = (used(), used());
    slow.0
        .get_mut()
        .write_all(b"GET /livez HTTP/1.1\r\n")
        .unwrap();
    assert_eq!(slow.0.read_to_end(&mut Vec::new()).unwrap(), 0);
    let head = idle.send("GET /v1/status/stream", "host: localhost\r\n");
    assert_eq!(header(&head, "x-accel-buffering"), Some("no"), "{head}");
}
