//! Back ends over HTTP/2, whose requests share connections.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use hyper::{Request, Response};
use proxy::{Config, Limits, Route};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::{Barrier, mpsc};

use crate::stage::{
    Front, PATIENCE, back_end, believing, certified, http2_back_end, read_head, read_until, rest,
};

const REQUEST: &str =
    "GET /there?a=%2F HTTP/1.1\r\nHost: a.example:81\r\nConnection: close\r\n\r\n";

const GIGABYTE: usize = 1 << 30;

/// Answers with a body that is there already.
fn say(mut respond: SendResponse<Bytes>, body: impl Into<Bytes>) {
    let mut stream = respond.send_response(Response::new(()), false).unwrap();
    stream.send_data(body.into(), true).unwrap();
}

/// Reads a body to its end, or until it is cut.
async fn swallow(body: &mut RecvStream) -> Vec<u8> {
    let mut read = Vec::new();
    while let Some(Ok(piece)) = body.data().await {
        body.flow_control().release_capacity(piece.len()).unwrap();
        read.extend_from_slice(&piece);
    }
    read
}

/// Sends so many bytes, as they are taken. False if the other side wants no more.
async fn pour(stream: &mut SendStream<Bytes>, mut len: usize, sent: &AtomicU64) -> bool {
    let piece = Bytes::from(vec![b'x'; 64 << 10]);
    while len > 0 {
        stream.reserve_capacity(piece.len().min(len));
        let Some(Ok(room)) = poll_fn(|cx| stream.poll_capacity(cx)).await else {
            return false;
        };
        let room = room.min(piece.len()).min(len);
        stream.send_data(piece.slice(..room), len == room).unwrap();
        sent.fetch_add(room as u64, Ordering::Relaxed);
        len -= room;
    }
    true
}

/// Asks so often at once, and gives the answers.
async fn ask_all(front: &Arc<Front>, request: &str, count: usize) -> Vec<String> {
    let mut asking = tokio::task::JoinSet::new();
    for _ in 0..count {
        let (front, request) = (front.clone(), request.to_owned());
        asking.spawn(async move { front.ask(&request).await });
    }
    asking.join_all().await
}

#[tokio::test]
async fn requests_share_a_connection_and_each_has_its_head() {
    let all = Arc::new(Barrier::new(150));
    let back_end = http2_back_end(move |_, request: Request<RecvStream>, respond| {
        let all = all.clone();
        async move {
            all.wait().await;
            let names: Vec<_> = request.headers().keys().map(|name| name.as_str()).collect();
            say(respond, format!("{} {names:?}", request.uri()));
        }
    });
    let front = Arc::new(Front::to(back_end.await).await);
    for answer in ask_all(&front, REQUEST, 150).await {
        assert!(
            answer.contains("http://a.example:81/there?a=%2F"),
            "{answer}"
        );
        assert!(!answer.contains("\"host\""), "{answer}");
    }
    assert_eq!(
        front.proxy.stats().connected,
        2,
        "a hundred have room on one"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gigabyte_passes_either_way_in_bounded_memory_and_holds_up_nobody() {
    let sent = Arc::new(AtomicU64::new(0));
    let pouring = sent.clone();
    let back_end = http2_back_end(move |_, mut request: Request<RecvStream>, mut respond| {
        let sent = pouring.clone();
        async move {
            match request.uri().path() {
                "/down" => {
                    let mut stream = respond.send_response(Response::new(()), false).unwrap();
                    pour(&mut stream, GIGABYTE, &sent).await;
                }
                "/up" => {
                    let mut len = 0;
                    while let Some(piece) = request.body_mut().data().await {
                        let piece = piece.unwrap();
                        len += piece.len();
                        let flow = request.body_mut().flow_control();
                        flow.release_capacity(piece.len()).unwrap();
                    }
                    say(respond, len.to_string());
                }
                _ => say(respond, "quick"),
            }
        }
    });
    let front = Front::to(back_end.await).await;
    let mut slow = front.dial().await;
    slow.write_all(b"GET /down HTTP/1.1\r\nHost: a\r\n\r\n")
        .await
        .unwrap();
    read_head(&mut slow).await.unwrap();

    let mut upload = front.dial().await;
    let head =
        format!("PUT /up HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: {GIGABYTE}");
    upload
        .write_all(format!("{head}\r\n\r\n").as_bytes())
        .await
        .unwrap();
    let piece = vec![b'x'; 1 << 20];
    for _ in 0..GIGABYTE / piece.len() {
        upload.write_all(&piece).await.unwrap();
    }
    assert!(rest(&mut upload).await.contains(&GIGABYTE.to_string()));
    assert!(front.ask(REQUEST).await.contains("quick"));
    // Nobody read the other answer meanwhile: what came of it is what sockets and windows hold.
    assert!(sent.load(Ordering::Relaxed) < GIGABYTE as u64 / 16);

    let (mut received, mut piece) = (0, vec![0; 1 << 20]);
    while received < GIGABYTE {
        let len = slow.read(&mut piece).await.unwrap();
        assert!(len > 0, "the body ends after {received} bytes");
        received += len;
    }
    assert_eq!(front.proxy.stats().connected, 1);
}

#[tokio::test]
async fn a_client_that_leaves_resets_its_stream_and_no_other() {
    let (tell, mut told) = mpsc::channel(2);
    let back_end = http2_back_end(move |_, request: Request<RecvStream>, mut respond| {
        let tell = tell.clone();
        async move {
            if request.uri().path() == "/begun" {
                let mut stream = respond.send_response(Response::new(()), false).unwrap();
                stream.send_data("begun".into(), false).unwrap();
                tell.send("begun").await.unwrap();
                let reason = poll_fn(|cx| stream.poll_reset(cx)).await.unwrap();
                assert_eq!(reason, Reason::CANCEL);
                return tell.send("reset").await.unwrap();
            }
            say(respond, "there");
        }
    });
    let front = Front::to(back_end.await).await;
    let mut client = front.dial().await;
    client
        .write_all(b"GET /begun HTTP/1.1\r\nHost: a\r\n\r\n")
        .await
        .unwrap();
    read_until(&mut client, "begun").await.unwrap();
    assert_eq!(told.recv().await, Some("begun"));
    drop(client);
    let reset = tokio::time::timeout(PATIENCE, told.recv()).await;
    assert_eq!(reset.unwrap(), Some("reset"));
    assert!(front.ask(REQUEST).await.contains("there"));
    assert_eq!(front.proxy.stats().connected, 1);
}

#[tokio::test]
async fn what_a_back_end_did_not_take_up_is_sent_again_with_its_body() {
    let refusals = Arc::new(AtomicUsize::new(0));
    let refusing = refusals.clone();
    let back_end = http2_back_end(move |_, mut request: Request<RecvStream>, mut respond| {
        let refusals = refusing.clone();
        async move {
            let body = swallow(request.body_mut()).await;
            if refusals.fetch_add(1, Ordering::Relaxed).is_multiple_of(2) {
                return respond.send_reset(Reason::REFUSED_STREAM);
            }
            say(respond, body);
        }
    });
    let front = Front::to(back_end.await).await;
    for body in [
        "Content-Length: 5\r\n\r\norder",
        "Transfer-Encoding: chunked\r\n\r\n5\r\norder\r\n0\r\n\r\n",
    ] {
        let request = format!("POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n{body}");
        let answer = front.ask(&request).await;
        assert!(
            answer.starts_with("HTTP/1.1 200 ") && answer.contains("order"),
            "{answer}"
        );
    }
    assert_eq!(refusals.load(Ordering::Relaxed), 4);
    assert_eq!(front.proxy.stats().repeated, 2);
}

#[tokio::test]
async fn a_connection_whose_back_end_says_goodbye_is_replaced_and_loses_nobody() {
    let back_end = back_end(|_, stream| async move {
        let mut connection = h2::server::handshake(stream).await.unwrap();
        let mut left = 10;
        while let Some(Ok((mut request, respond))) = connection.accept().await {
            tokio::spawn(async move {
                let body = swallow(request.body_mut()).await;
                say(respond, body);
            });
            left -= 1;
            if left == 0 {
                connection.graceful_shutdown();
            }
        }
    });
    let origin = back_end.await.as_str().replace("http:", "h2c:").parse();
    let front = Arc::new(Front::to(origin.unwrap()).await);
    let request =
        "POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 5\r\n\r\norder";
    for _ in 0..10 {
        for answer in ask_all(&front, request, 20).await {
            assert!(answer.contains("order"), "{answer}");
        }
    }
    assert!(front.proxy.stats().connected > 1);
}

#[tokio::test]
async fn a_back_end_that_is_silent_away_or_no_http2_is_told_as_such() {
    let silent = http2_back_end(|_, request, respond| async move {
        std::future::pending::<()>().await;
        drop((request, respond));
    });
    let limits = Limits {
        head_timeout: Duration::from_millis(50),
        ..Limits::default()
    };
    let front = Front::limited(silent.await, limits).await;
    for connected in 1..=2 {
        let answer = front.ask(REQUEST).await;
        assert!(answer.starts_with("HTTP/1.1 504 "), "{answer}");
        // Perhaps nobody is there any more.
        assert_eq!(front.proxy.stats().connected, connected);
    }
    let old = back_end(|_, mut stream| async move {
        let answer = b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n";
        let _ = stream.write_all(answer).await;
    });
    let old = old.await.as_str().replace("http:", "h2c:");
    for origin in [&*old, "h2c://127.0.0.1:1"] {
        let front = Arc::new(Front::to(origin.parse().unwrap()).await);
        for answer in ask_all(&front, REQUEST, 10).await {
            assert!(answer.starts_with("HTTP/1.1 502 "), "{origin}: {answer}");
        }
    }
}

#[tokio::test]
async fn over_tls_a_back_end_chooses_and_who_leaves_http_goes_by_http1() {
    let (acceptor, certificate) = certified(&["h2", "http/1.1"]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = acceptor.accept(stream).await.unwrap();
            if stream.get_ref().1.alpn_protocol() == Some(b"h2") {
                tokio::spawn(async move {
                    let mut connection = h2::server::handshake(stream).await.unwrap();
                    while let Some(Ok((request, respond))) = connection.accept().await {
                        say(respond, format!("by two {:?}", request.uri().scheme_str()));
                    }
                });
                continue;
            }
            let head = read_head(&mut stream).await.unwrap();
            assert!(head.contains("upgrade: websocket"), "{head}");
            let answer = b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\n\
                           Upgrade: websocket\r\n\r\nby one";
            stream.write_all(answer).await.unwrap();
            stream.shutdown().await.unwrap();
        }
    });
    let origin = format!("https://localhost:{port}").parse().unwrap();
    let front = Front::with(Config {
        routes: vec![Route::to(origin)],
        tls: Some(believing(Some(certificate))),
        ..Config::default()
    });
    let front = Arc::new(front.await);
    for answer in ask_all(&front, REQUEST, 20).await {
        assert!(answer.contains("by two Some(\"https\")"), "{answer}");
    }
    assert_eq!(front.proxy.stats().connected, 1);
    let mut client = front.dial().await;
    let asking =
        b"GET /ws HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    client.write_all(asking).await.unwrap();
    let head = read_head(&mut client).await.unwrap();
    assert!(head.starts_with("HTTP/1.1 101 "), "{head}");
    assert_eq!(read_until(&mut client, "by one").await.unwrap(), "by one");
    assert_eq!(front.proxy.stats().connected, 2);
}
