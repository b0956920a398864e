//! Requests that two servers could read in two ways.
//!
//! Hyper's server reads them before us: it refuses most, and of a length beside chunks it drops the
//! length and closes the connection after the answer. Here the two are tested together.

use http_body_util::Full;
use hyper::Request;
use proxy::{Client, Failure};
use tokio::io::AsyncWriteExt;

use crate::stage::{Front, back_end, mirror, read_head};

#[tokio::test]
async fn a_request_that_is_ambiguous_reaches_no_back_end() {
    let untouched = back_end(|_, _| async { panic!("the back end is asked") });
    let front = Front::to(untouched.await).await;
    for lines in [
        "Host: a\r\nContent-Length: 3\r\nContent-Length: 4\r\n\r\nabcd",
        "Host: a\r\nContent-Length: 3, 4\r\n\r\nabcd",
        "Host: a\r\nContent-Length: +3\r\n\r\nabc",
        "Host: a\r\nContent-Length: -3\r\n\r\nabc",
        "Host: a\r\nContent-Length: 0x3\r\n\r\nabc",
        "Host: a\r\nContent-Length : 3\r\n\r\nabc",
        "Host: a\r\nX: 1\r\n Content-Length: 3\r\n\r\nabc",
        "Host: a\r\nTransfer-Encoding: chunked, identity\r\n\r\n0\r\n\r\n",
        "Host: a\r\nTransfer-Encoding: xchunked\r\n\r\n0\r\n\r\n",
        "Host: a\r\nHost: b\r\n\r\n",
        "X: no host\r\n\r\n",
    ] {
        let request = format!("POST / HTTP/1.1\r\nConnection: close\r\n{lines}");
        let answer = front.ask(&request).await;
        assert!(answer.starts_with("HTTP/1.1 400 "), "{lines}: {answer}");
    }
    assert_eq!(front.proxy.stats().connected, 0);
}

#[tokio::test]
async fn a_length_beside_chunks_hides_no_second_request() {
    let front = Front::to(mirror().await).await;
    for lengths in [
        "Content-Length: 6\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked\r\nContent-Length: 6",
    ] {
        // The connection isn't asked to close: it has to be closed for what the head says.
        let answer = front
            .ask(&format!(
                "POST / HTTP/1.1\r\nHost: a\r\n{lengths}\r\n\r\n0\r\n\r\nGET /hidden HTTP/1.1\r\n\
                 Host: a\r\n\r\n"
            ))
            .await;
        let lower = answer.to_lowercase();
        assert!(lower.contains("\r\ntransfer-encoding: chunked"), "{answer}");
        assert!(!lower.contains("/hidden"), "{answer}");
        let (_, seen) = lower.split_once("\r\n\r\n").unwrap();
        assert!(!seen.contains("content-length"), "{answer}");
    }
}

#[tokio::test]
async fn a_caller_that_lets_both_lengths_through_is_refused() {
    let front = Front::to(mirror().await).await;
    let client = Client {
        addr: front.addr,
        is_tls: false,
    };
    for (name, value) in [("transfer-encoding", "chunked"), ("content-length", "4")] {
        let request = Request::post("/")
            .header("host", "a")
            .header("content-length", "3")
            .header(name, value)
            .body(Full::from("abc"))
            .unwrap();
        let refused = front.proxy.forward(request, &client).await;
        assert!(matches!(refused, Err(Failure::Malformed(_))), "{name}");
    }
}

#[tokio::test]
async fn a_back_end_that_says_two_lengths_is_not_believed() {
    let back_end = back_end(|_, mut stream| async move {
        let head = read_head(&mut stream).await.unwrap();
        let other = match head.contains("/chunks") {
            true => "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
            false => "Content-Length: 4\r\n\r\nabcd",
        };
        let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n{other}");
        stream.write_all(answer.as_bytes()).await.unwrap();
    });
    let front = Front::to(back_end.await).await;
    for path in ["/", "/chunks"] {
        let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        let answer = front.ask(&request).await;
        assert!(answer.starts_with("HTTP/1.1 502 "), "{path}: {answer}");
    }
}
