//! Bodies on their way, in every framing and at every pace.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use crate::stage::{Front, back_end, read_head, read_until, rest};

const GIGABYTE: u64 = 1 << 30;

/// What sockets on the way may hold: some megabytes each, by the kernel's choice.
const IN_FLIGHT_MAX: u64 = GIGABYTE / 8;

/// Sends a gigabyte and counts it.
async fn pour(stream: &mut TcpStream, sent: &AtomicU64) {
    let piece = vec![b'x'; 64 << 10];
    for _ in 0..GIGABYTE / piece.len() as u64 {
        stream.write_all(&piece).await.unwrap();
        sent.fetch_add(piece.len() as u64, Ordering::Relaxed);
    }
}

/// Receives a gigabyte and gives the most that was on its way at once.
async fn drink(stream: &mut TcpStream, sent: &AtomicU64) -> u64 {
    let mut piece = vec![0; 64 << 10];
    let (mut received, mut in_flight_max) = (0, 0);
    while received < GIGABYTE {
        let len = stream.read(&mut piece).await.unwrap() as u64;
        assert!(len > 0, "the body ends after {received} bytes");
        in_flight_max = in_flight_max.max(sent.load(Ordering::Relaxed).saturating_sub(received));
        received += len;
    }
    in_flight_max
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gigabyte_streams_through_in_bounded_memory() {
    let sent = Arc::new(AtomicU64::new(0));
    let pouring = sent.clone();
    let back_end = back_end(move |_, mut stream| {
        let sent = pouring.clone();
        async move {
            read_head(&mut stream).await;
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {GIGABYTE}\r\n\r\n");
            stream.write_all(head.as_bytes()).await.unwrap();
            pour(&mut stream, &sent).await;
        }
    });
    let mut client = Front::to(back_end.await).await.dial().await;
    let request = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    client.write_all(request).await.unwrap();
    read_head(&mut client).await.unwrap();
    let in_flight_max = drink(&mut client, &sent).await;
    assert!(in_flight_max < IN_FLIGHT_MAX, "{in_flight_max}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gigabyte_is_uploaded_in_bounded_memory() {
    let sent = Arc::new(AtomicU64::new(0));
    let pouring = sent.clone();
    let back_end = back_end(move |_, mut stream| {
        let sent = pouring.clone();
        async move {
            read_head(&mut stream).await;
            let in_flight_max = drink(&mut stream, &sent).await.to_string();
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}", in_flight_max.len());
            let answer = format!("{head}\r\n\r\n{in_flight_max}");
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    let mut client = Front::to(back_end.await).await.dial().await;
    let head =
        format!("PUT / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: {GIGABYTE}");
    client.write_all(head.as_bytes()).await.unwrap();
    client.write_all(b"\r\n\r\n").await.unwrap();
    pour(&mut client, &sent).await;
    let answer = rest(&mut client).await;
    let in_flight_max: u64 = answer.rsplit("\r\n").next().unwrap().parse().unwrap();
    assert!(in_flight_max < IN_FLIGHT_MAX, "{in_flight_max}");
}

#[tokio::test]
async fn pieces_pass_at_once_both_ways_before_either_body_ended() {
    let back_end = back_end(|_, mut stream| async move {
        let head = read_head(&mut stream).await.unwrap();
        assert!(head.contains("transfer-encoding: chunked"), "{head}");
        let answer = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
        stream.write_all(answer).await.unwrap();
        // Each chunk goes back as it came, the last one too.
        loop {
            let len = read_until(&mut stream, "\r\n").await.unwrap();
            let piece = read_until(&mut stream, "\r\n").await.unwrap();
            let chunk = format!("{len}{piece}");
            stream.write_all(chunk.as_bytes()).await.unwrap();
            if len.starts_with('0') {
                return;
            }
        }
    });
    let mut client = Front::to(back_end.await).await.dial().await;
    let head = b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n";
    client.write_all(head).await.unwrap();
    read_head(&mut client).await.unwrap();
    for piece in ["1\r\na\r\n", "2\r\nbc\r\n", "0\r\n\r\n"] {
        client.write_all(piece.as_bytes()).await.unwrap();
        assert_eq!(read_until(&mut client, piece).await.unwrap(), piece);
    }
}

#[tokio::test]
async fn odd_chunks_are_read_as_what_they_say_and_trailers_pass_both_ways() {
    let (tell, mut told) = mpsc::channel(1);
    let back_end = back_end(move |_, mut stream| {
        let tell = tell.clone();
        async move {
            read_head(&mut stream).await;
            let body = read_until(&mut stream, "0\r\n").await.unwrap();
            let trailers = read_until(&mut stream, "\r\n\r\n").await.unwrap();
            tell.send(body + &trailers).await.unwrap();
            let answer = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum\r\n\r\n\
                           000A;name=value\r\n0123456789\r\n1\r\n-\r\n0\r\nX-Sum: 11\r\n\r\n";
            stream.write_all(answer).await.unwrap();
        }
    });
    let front = Front::to(back_end.await).await;
    let answer = front
        .ask(
            "POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nTE: trailers\r\n\
             Transfer-Encoding: chunked\r\nTrailer: X-Sign\r\n\r\n\
             00003;a=\"b\"\r\nabc\r\n0\r\nX-Sign: me\r\n\r\n",
        )
        .await;
    assert_eq!(
        told.recv().await.unwrap(),
        "3\r\nabc\r\n0\r\nx-sign: me\r\n\r\n"
    );
    assert!(answer.contains("0123456789"), "{answer}");
    assert!(answer.ends_with("\r\n0\r\nx-sum: 11\r\n\r\n"), "{answer}");
}

#[tokio::test]
async fn answers_without_a_body_leave_both_connections_usable() {
    let back_end = back_end(|number, mut stream| async move {
        assert_eq!(number, 0, "one connection is enough");
        while let Some(head) = read_head(&mut stream).await {
            let answer = match head.split([' ', '?']).nth(1).unwrap() {
                "/204" => "HTTP/1.1 204 No Content\r\n\r\n",
                "/304" => "HTTP/1.1 304 Not Modified\r\nETag: \"a\"\r\n\r\n",
                _ if head.starts_with("HEAD") => "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n",
                _ => "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
            };
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    let front = Front::to(back_end.await).await;
    let mut client = front.dial().await;
    for (request, status, part) in [
        ("HEAD /", "200", "content-length: 5\r\n"),
        ("GET /204", "204", "\r\n"),
        ("GET /304", "304", "etag: \"a\"\r\n"),
        ("POST /204", "204", "\r\n"),
    ] {
        let request = format!("{request} HTTP/1.1\r\nHost: a\r\n\r\n");
        client.write_all(request.as_bytes()).await.unwrap();
        let head = read_head(&mut client).await.unwrap();
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{head}");
        assert!(head.contains(part), "{head}");
        assert!(!head.contains("transfer-encoding"), "{head}");
    }
    let last = b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    client.write_all(last).await.unwrap();
    assert!(rest(&mut client).await.ends_with("\r\n\r\nhello"));
    assert_eq!(front.proxy.stats().connected, 1);
}

#[tokio::test]
async fn an_upload_waits_for_the_back_ends_invitation() {
    let back_end = back_end(|_, mut stream| async move {
        let head = read_head(&mut stream).await.unwrap();
        if head.starts_with("PUT /closed") {
            let answer = b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n";
            return stream.write_all(answer).await.unwrap();
        }
        let invitation = b"HTTP/1.1 100 Continue\r\n\r\n";
        stream.write_all(invitation).await.unwrap();
        read_until(&mut stream, "body").await.unwrap();
        let answer = b"HTTP/1.1 204 No Content\r\n\r\n";
        stream.write_all(answer).await.unwrap();
    });
    let front = Front::to(back_end.await).await;
    for (path, first) in [("/open", "100"), ("/closed", "401")] {
        let mut client = front.dial().await;
        let head = format!(
            "PUT {path} HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n"
        );
        client.write_all(head.as_bytes()).await.unwrap();
        let head = read_head(&mut client).await.unwrap();
        assert!(head.starts_with(&format!("HTTP/1.1 {first} ")), "{head}");
        if first == "100" {
            client.write_all(b"body").await.unwrap();
            let head = read_head(&mut client).await.unwrap();
            assert!(head.starts_with("HTTP/1.1 204 "), "{head}");
        }
    }
}

#[tokio::test]
async fn an_upload_that_is_refused_midway_has_its_answer() {
    let back_end = back_end(|_, mut stream| async move {
        read_head(&mut stream).await;
        let answer = b"HTTP/1.1 413 Too Much\r\nConnection: close\r\nContent-Length: 4\r\n\r\nless";
        stream.write_all(answer).await.unwrap();
    });
    let front = Front::to(back_end.await).await;
    for _ in 0..50 {
        let (mut reading, mut writing) = front.dial().await.into_split();
        let head = b"PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 100000000\r\n\r\n";
        writing.write_all(head).await.unwrap();
        let piece = vec![b'x'; 64 << 10];
        let pouring = async { while writing.write_all(&piece).await.is_ok() {} };
        let answering = read_head(&mut reading);
        tokio::pin!(answering);
        let answer = tokio::select! {
            answer = &mut answering => answer,
            () = pouring => answering.await,
        };
        let answer = answer.expect("an answer comes");
        assert!(answer.starts_with("HTTP/1.1 413 "), "{answer}");
    }
}

#[tokio::test]
async fn a_body_that_ends_with_its_connection_ends_cleanly_for_the_client() {
    let back_end = back_end(|_, mut stream| async move {
        read_head(&mut stream).await;
        let answer = b"HTTP/1.0 200 OK\r\nServer: old\r\n\r\nall of it";
        stream.write_all(answer).await.unwrap();
    });
    let front = Front::to(back_end.await).await;
    let mut client = front.dial().await;
    let request = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    for _ in 0..2 {
        client.write_all(request).await.unwrap();
        let answer = read_until(&mut client, "\r\n0\r\n\r\n").await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
        assert!(answer.contains("all of it"), "{answer}");
    }
    assert_eq!(front.proxy.stats().cut, 0);
}
