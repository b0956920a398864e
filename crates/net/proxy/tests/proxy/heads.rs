//! What reaches a back end of a request's head, and the client of an answer's.

use proxy::{Config, Route, Trust};
use tokio::io::AsyncWriteExt;

use crate::stage::{Front, back_end, mirror, read_head, read_until};

#[tokio::test]
async fn host_and_path_are_kept_byte_for_byte_and_hop_by_hop_headers_are_not() {
    let front = Front::to(mirror().await).await;
    let seen = front
        .ask(
            "GET //a/%2e%2E/b%2Fc;d?e=%20+&&f HTTP/1.1\r\nHost: ShOp.example:81\r\n\
             Connection: close, X-Hop, Keep-Alive, Host\r\nX-Hop: 1\r\nX-End: 2\r\n\
             Keep-Alive: timeout=5\r\nProxy-Connection: close\r\nProxy-Authorization: a\r\n\
             TE: gzip, trailers;q=0.5, trailers\r\nUpgrade: h2c\r\n\r\n",
        )
        .await;
    let (_, seen) = seen.split_once("\r\n\r\n").unwrap();
    let mut lines: Vec<&str> = seen.trim_end().split("\r\n").collect();
    assert_eq!(lines.remove(0), "GET //a/%2e%2E/b%2Fc;d?e=%20+&&f HTTP/1.1");
    lines.sort_unstable();
    let expected = [
        "connection: te",
        "host: ShOp.example:81",
        "te: trailers",
        "x-end: 2",
        "x-forwarded-for: 127.0.0.1",
        "x-forwarded-host: ShOp.example:81",
        "x-forwarded-proto: http",
    ];
    assert_eq!(lines, expected);
}

#[tokio::test]
async fn what_a_client_claims_about_itself_counts_only_behind_another_proxy() {
    let claims = "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nX-Forwarded-For: 1.2.3.4\r\n\
                  X-Forwarded-For: 5.6.7.8\r\nX-Forwarded-Proto: https\r\nForwarded: for=9.9.9.9\r\n\
                  X-Real-IP: 9.9.9.9\r\nX-Forwarded-Ssl: on\r\n\r\n";
    let back_end = mirror().await;
    let seen = Front::to(back_end.clone()).await.ask(claims).await;
    assert!(seen.contains("x-forwarded-for: 127.0.0.1\r\n"), "{seen}");
    assert!(seen.contains("x-forwarded-proto: http\r\n"), "{seen}");
    assert!(!seen.contains("9.9.9.9"), "{seen}");
    assert!(!seen.contains("x-forwarded-ssl"), "{seen}");
    let front = Front::with(Config {
        routes: vec![Route::to(back_end)],
        forwarded: Trust::Append,
        ..Config::default()
    });
    let seen = front.await.ask(claims).await;
    let chain = "x-forwarded-for: 1.2.3.4, 5.6.7.8, 127.0.0.1\r\n";
    assert!(seen.contains(chain), "{seen}");
    assert!(seen.contains("x-forwarded-proto: https\r\n"), "{seen}");
}

#[tokio::test]
async fn no_claim_passes_under_a_name_that_a_back_end_reads_as_ours() {
    for forwarded in [Trust::Replace, Trust::Append] {
        let front = Front::with(Config {
            routes: vec![Route::to(mirror().await)],
            forwarded,
            ..Config::default()
        });
        let claims = "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\
                      X_Forwarded_For: 6.6.6.6\r\nX-Forwarded_Proto: https\r\n\
                      X_Real-IP: 6.6.6.6\r\napi_key: kept\r\n\r\n";
        let seen = front.await.ask(claims).await;
        assert!(!seen.contains("6.6.6.6"), "{seen}");
        assert!(!seen.contains("https"), "{seen}");
        assert!(seen.contains("api_key: kept\r\n"), "{seen}");
    }
}

#[tokio::test]
async fn an_answer_loses_its_hop_by_hop_headers_and_keeps_the_rest() {
    let back_end = back_end(|_, mut stream| async move {
        read_head(&mut stream).await;
        let answer = "HTTP/1.1 418 Short And Stout\r\nConnection: close, X-Hop\r\nX-Hop: 1\r\n\
                      Keep-Alive: timeout=5\r\nSet-Cookie: a=1\r\nSet-Cookie: b=2\r\n\
                      Content-Length: 2\r\n\r\nhi";
        stream.write_all(answer.as_bytes()).await.unwrap();
    })
    .await;
    let front = Front::to(back_end).await;
    let mut client = front.dial().await;
    let request = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    client.write_all(request.as_bytes()).await.unwrap();
    let head = read_head(&mut client).await.unwrap();
    assert!(
        head.starts_with("HTTP/1.1 418 Short And Stout\r\n"),
        "{head}"
    );
    assert!(
        head.contains("set-cookie: a=1\r\nset-cookie: b=2\r\n"),
        "{head}"
    );
    for gone in ["connection", "x-hop", "keep-alive"] {
        assert!(!head.contains(gone), "{gone} in {head}");
    }
    // The back end's connection closes, the client's goes on.
    assert_eq!(read_until(&mut client, "hi").await.unwrap(), "hi");
    client.write_all(request.as_bytes()).await.unwrap();
    assert!(read_head(&mut client).await.is_some());
}
