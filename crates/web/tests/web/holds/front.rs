//! What passes between clients and back ends beside the answers, and what does not.

use bytes::Bytes;
use http_body_util::{BodyExt, Collected, Empty};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::back_end::{Request, Site, answer};
use crate::world::{Answer, read_all, within};

/// Gives hints ahead of the answer and a sum behind it, which it does not announce.
fn view(request: &Request) -> String {
    match request.line.as_str() {
        "GET /page HTTP/1.1" => "HTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\n\r\n\
                                 HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
                                 3\r\nabc\r\n0\r\nX-Sum: 3\r\n\r\n"
            .to_owned(),
        "GET /instructs HTTP/1.1" => instructing(""),
        "GET /exposes HTTP/1.1" => instructing("Grip-Expose-Headers: *\r\n"),
        "POST /over/shut HTTP/1.1" => instructing("Grip-Hold: stream\r\n"),
        _ => answer("200 OK", &[], "seen"),
    }
}

#[tokio::test]
async fn early_hints_and_trailers_reach_a_client_that_takes_them() {
    let site = Site::open(view).await;
    let hints =
        "HTTP/1.1 103 Early Hints\r\nlink: </a.css>; rel=preload\r\n\r\nHTTP/1.1 200 OK\r\n";
    for (fields, end) in [
        (
            &[("TE", "trailers")][..],
            "3\r\nabc\r\n0\r\nx-sum: 3\r\n\r\n",
        ),
        (&[], "3\r\nabc\r\n0\r\n\r\n"),
    ] {
        let said = site.open_stream("/page", fields).await.rest().await;
        assert!(said.starts_with(hints), "{said}");
        assert!(said.ends_with(end), "{said}");
    }
    let body = ask_http2(&site, "/page").await;
    assert_eq!(body.trailers().unwrap()["x-sum"], "3");
    assert_eq!(body.to_bytes(), "abc");
}

/// The body of the answer over HTTP/2, where trailers need no announcement.
async fn ask_http2(site: &Site, path: &str) -> Collected<Bytes> {
    let io = within(TcpStream::connect(site.front())).await.unwrap();
    let shaken = http2::handshake(TokioExecutor::new(), TokioIo::new(io));
    let (mut sender, connection) = within(shaken).await.unwrap();
    tokio::spawn(connection);
    let uri = format!("http://site.example{path}");
    let asked = hyper::Request::get(uri).body(Empty::<Bytes>::new());
    let answer = within(sender.send_request(asked.unwrap())).await.unwrap();
    within(answer.into_body().collect()).await.unwrap()
}

/// An answer with instructions beside its head, where `fields` stand.
fn instructing(fields: &str) -> String {
    let instructions = "Grip-Hold: stream\r\nGrip-Channel: secret\r\nM0-Hold: stream\r\n\
                        M0-Channel: secret\r\nTidings-Hold: hold:secret\r\n";
    format!(
        "HTTP/1.1 103 Early Hints\r\n{instructions}Link: </a.css>\r\n\r\n\
         HTTP/1.1 200 OK\r\n{fields}Transfer-Encoding: chunked\r\n\r\n\
         3\r\nabc\r\n0\r\n{instructions}X-Sum: 3\r\n\r\n"
    )
}

#[tokio::test]
async fn instructions_in_early_hints_and_trailers_reach_no_client() {
    let site = Site::open(view).await;
    let takes_trailers = [("TE", "trailers")];
    let said = site.open_stream("/instructs", &takes_trailers).await;
    let said = said.rest().await;
    let hints = "HTTP/1.1 103 Early Hints\r\nlink: </a.css>\r\n\r\nHTTP/1.1 200 OK\r\n";
    assert!(said.starts_with(hints), "{said}");
    assert!(
        said.ends_with("3\r\nabc\r\n0\r\nx-sum: 3\r\n\r\n"),
        "{said}"
    );
    for path in ["/instructs", "/exposes"] {
        let body = ask_http2(&site, path).await;
        let trailers = body.trailers().unwrap();
        assert_eq!(
            (trailers.len(), &trailers["x-sum"]),
            (1, &"3".parse().unwrap()),
            "{path}"
        );
    }
    let handshake = [
        ("Connection", "Upgrade"),
        ("Upgrade", "websocket"),
        ("Sec-WebSocket-Version", "13"),
        ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="),
    ];
    let refused = site.ask("GET", "/over/shut", &handshake).await;
    assert_eq!((refused.status, refused.field("grip-hold")), (200, None));
}

#[tokio::test]
async fn a_request_with_a_length_and_chunks_is_refused_at_every_door() {
    let site = Site::open(view).await;
    let doors = [site.world.addr, site.front(), site.world.publish.unwrap()];
    for (number, door) in doors.into_iter().enumerate() {
        let mut io = within(TcpStream::connect(door)).await.unwrap();
        let ambiguous = b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\
                          Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
        io.write_all(ambiguous).await.unwrap();
        let refused = Answer::parse(&read_all(&mut io).await);
        assert_eq!(
            (refused.status, refused.code()),
            (400, "bad-request".into())
        );
        assert!(
            refused.text().contains("together with"),
            "{}",
            refused.text()
        );
        let counted = format!("tidings_web_malformed_total {}\n", number + 1);
        within(async {
            while !site.world.metrics().contains(&counted) {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
    assert!(site.requests().is_empty());
}
