//! What is said beside an answer: interim answers ahead of it, and trailers behind it.

use bytes::Bytes;
use h2::RecvStream;
use hyper::header::HeaderMap;
use hyper::{Request, Response};
use proxy::Origin;
use tokio::io::AsyncWriteExt;

use crate::stage::{Front, back_end, http2_back_end, read_head, read_until};

/// One that gives hints, and a sum that it did not announce, and gives back the request's trailers.
async fn http1() -> Origin {
    back_end(|_, mut stream| async move {
        while read_head(&mut stream).await.is_some() {
            let hints = b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\nKeep-Alive: 1\r\n\r\n";
            stream.write_all(hints).await.unwrap();
            read_until(&mut stream, "0\r\n").await.unwrap();
            let trailers = read_until(&mut stream, "\r\n\r\n").await.unwrap();
            let sign = trailers.trim_end().to_owned();
            let answer = format!(
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\nX-Sum: 3\r\n\
                 Content-Length: 9\r\n{sign}\r\n\r\n"
            );
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    })
    .await
}

async fn http2() -> Origin {
    http2_back_end(
        |_, mut request: Request<RecvStream>, mut respond| async move {
            let mut hints = Response::new(());
            *hints.status_mut() = hyper::StatusCode::EARLY_HINTS;
            hints
                .headers_mut()
                .insert("link", "</a.css>".parse().unwrap());
            respond.send_informational(hints).unwrap();
            while let Some(piece) = request.body_mut().data().await {
                piece.unwrap();
            }
            let mut trailers: HeaderMap = request.body_mut().trailers().await.unwrap().unwrap();
            trailers.insert("x-sum", "3".parse().unwrap());
            let mut stream = respond.send_response(Response::new(()), false).unwrap();
            stream.send_data(Bytes::from("abc"), false).unwrap();
            stream.send_trailers(trailers).unwrap();
        },
    )
    .await
}

#[tokio::test]
async fn hints_go_ahead_and_trailers_pass_both_ways_though_nobody_announced_them() {
    for origin in [http1().await, http2().await] {
        let front = Front::to(origin.clone()).await;
        let mut client = front.dial().await;
        for _ in 0..3 {
            let head =
                b"POST / HTTP/1.1\r\nHost: a\r\nTE: trailers\r\nTransfer-Encoding: chunked\r\n\r\n";
            client.write_all(head).await.unwrap();
            // The hints come while the back end still waits for the body.
            let hints = read_head(&mut client).await.unwrap();
            assert_eq!(hints, "HTTP/1.1 103 Early Hints\r\nlink: </a.css>\r\n\r\n");
            let body = b"2\r\nhi\r\n0\r\nX-Sign: me\r\n\r\n";
            client.write_all(body).await.unwrap();
            let head = read_head(&mut client).await.unwrap();
            assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{origin}: {head}");
            let body = read_until(&mut client, "\r\n\r\n").await.unwrap();
            let (body, trailers) = body.split_once("\r\n0\r\n").unwrap();
            assert_eq!(body, "3\r\nabc");
            let mut trailers: Vec<_> = trailers.trim_end().split("\r\n").collect();
            trailers.sort_unstable();
            assert_eq!(trailers, ["x-sign: me", "x-sum: 3"], "{origin}");
        }
    }
}
