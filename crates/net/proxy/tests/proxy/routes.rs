//! Which back end a request reaches, and how it is asked.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use proxy::{Along, Config, ConfigError, Origin, Proxy, Route};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::stage::{Front, back_end, believing, certified, read_head};

/// A back end that answers with its name and what it was asked for.
async fn named(name: &'static str) -> Origin {
    back_end(move |_, mut stream| async move {
        while let Some(head) = read_head(&mut stream).await {
            let body = format!("{name} {}", head.split(' ').nth(1).unwrap());
            let answer = format!(
                "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    })
    .await
}

fn route(host: Option<&str>, prefix: &str, strip: Option<&str>, back_end: Origin) -> Route {
    Route {
        host: host.map(str::to_owned),
        prefix: prefix.to_owned(),
        strip: strip.map(str::to_owned),
        ..Route::to(back_end)
    }
}

#[tokio::test]
async fn an_exact_host_wins_and_then_the_longest_prefix() {
    let front = Front::with(Config {
        routes: vec![
            route(None, "/", None, named("any").await),
            route(None, "/app", Some("/app"), named("app").await),
            route(None, "/app/api/", Some("/app"), named("api").await),
            route(Some("Shop.example"), "/", None, named("shop").await),
        ],
        ..Config::default()
    });
    let front = front.await;
    for (host, path, expected) in [
        ("a", "/", "any /"),
        ("a", "/apple", "any /apple"),
        ("a", "/app", "app /"),
        ("a", "/app?x=/app", "app /?x=/app"),
        ("a", "/app/%61//b", "app /%61//b"),
        ("a", "/app/api", "api /api"),
        ("a", "/app/api/x", "api /api/x"),
        ("shop.example:8080", "/app", "shop /app"),
        ("[::1]:80", "/", "any /"),
        // The target's own host counts, and what is sent on is the path alone.
        ("a", "http://shop.example/x?y", "shop /x?y"),
    ] {
        let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        let answer = front.ask(&request).await;
        let body = answer.split("\r\n\r\n").nth(1).unwrap();
        assert_eq!(body, expected, "{host} {path}");
    }
    // A request of the owner's own goes the same ways.
    let asked = Request::get("http://shop.example/next").body(Full::<Bytes>::default());
    let answer = front.proxy.ask(asked.unwrap()).await.unwrap();
    let body = answer.into_body().collect().await.unwrap().to_bytes();
    assert_eq!(body, "shop /next");
    // It can go the way of another path.
    let mut along = Request::post("/ws/message").header("host", "a");
    let other = Along("/app/chat".parse().unwrap());
    along.extensions_mut().unwrap().insert(other);
    let asked = along.body(Full::<Bytes>::default()).unwrap();
    let answer = front.proxy.ask(asked).await.unwrap();
    let body = answer.into_body().collect().await.unwrap().to_bytes();
    assert_eq!(body, "app /ws/message");
}

#[test]
fn routes_that_cannot_work_are_refused_by_name() {
    let origin = || "http://a".parse::<Origin>().unwrap();
    let fault = |routes| {
        let config = Config {
            routes,
            ..Config::default()
        };
        Proxy::new(config).unwrap_err()
    };
    let nobody = Route {
        back_ends: vec![],
        ..Route::to(origin())
    };
    assert_eq!(fault(vec![nobody]), ConfigError::BackEnds("/".to_owned()));
    let twice = vec![
        route(Some("A"), "/b/", None, origin()),
        route(Some("a"), "/b", None, origin()),
    ];
    assert_eq!(fault(twice), ConfigError::Repeated("a/b/".to_owned()));
    let prefix = fault(vec![route(None, "app", None, origin())]);
    assert_eq!(prefix, ConfigError::Prefix("app".to_owned()));
    let strip = fault(vec![route(None, "/app", Some("/ap"), origin())]);
    assert!(matches!(strip, ConfigError::Strip { .. }), "{strip}");
}

#[tokio::test]
async fn a_back_end_over_tls_has_to_show_a_certificate_that_is_believed() {
    let (acceptor, certificate) = certified(&[]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(stream).await else {
                continue;
            };
            assert_eq!(stream.read_u8().await.unwrap(), b'G');
            let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nsecret";
            stream.write_all(answer).await.unwrap();
        }
    });

    for (is_believed, status) in [(false, "502"), (true, "200")] {
        let believed = is_believed.then(|| certificate.clone());
        let origin = format!("https://localhost:{port}").parse().unwrap();
        let front = Front::with(Config {
            routes: vec![Route::to(origin)],
            tls: Some(believing(believed)),
            ..Config::default()
        });
        let request = "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
        let answer = front.await.ask(request).await;
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status} ")),
            "{answer}"
        );
        assert_eq!(answer.ends_with("secret"), is_believed, "{answer}");
    }
}
