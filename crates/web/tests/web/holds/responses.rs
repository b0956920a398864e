//! Requests that wait for their answer, and answers whose heads a back end changes.

use super::back_end::{Request, Site, answer};

/// Holds a request on `a`; `/after/5` says what it was made after.
fn wait(request: &Request) -> String {
    let after = request.line.split(['/', ' ']).nth(3).unwrap_or_default();
    let channel = match request.line.contains("/after/") {
        true => format!("a; prev-id={after}"),
        false => "a".to_owned(),
    };
    let fields = [
        ("Grip-Hold", "response"),
        ("Grip-Channel", &*channel),
        ("Grip-Status", "202 Nothing Yet"),
        ("Content-Type", "application/json"),
        ("ETag", "\"1\""),
        ("X-Own", "kept"),
    ];
    answer("200 OK", &fields, r#"{"n":1}"#)
}

#[tokio::test]
async fn a_request_waits_for_what_is_published_as_an_answer() {
    let site = Site::open(wait).await;
    let waiting = site.open_stream("/", &[]).await;
    site.held("a", 1).await;
    site.publish(r#"{"channel":"a","http-stream":{"content":"not for it"}}"#)
        .await;
    let response = r#"{"code":201,"reason":"Made","headers":{"X-New":"1"},
        "body-patch":[{"op":"add","path":"/m","value":2}]}"#;
    site.publish(&format!(r#"{{"channel":"a","http-response":{response}}}"#))
        .await;
    let said = waiting.rest().await.to_ascii_lowercase();
    assert!(said.starts_with("http/1.1 201 made\r\n"), "{said}");
    assert!(said.ends_with("\r\n\r\n{\"n\":1,\"m\":2}") || said.ends_with("{\"m\":2,\"n\":1}"));
    for field in [
        "content-length: 13",
        "x-new: 1",
        "x-own: kept",
        "tidings-cursor: ",
    ] {
        assert!(said.contains(field), "{said}");
    }
    assert!(!said.contains("etag") && !said.contains("grip-"), "{said}");
    // An end gives it what its back end said in the first place.
    let waiting = site.open_stream("/", &[]).await;
    site.held("a", 1).await;
    site.publish(r#"{"channel":"a","formats":{"end":{}}}"#)
        .await;
    let said = waiting.rest().await.to_ascii_lowercase();
    assert!(said.starts_with("http/1.1 202 nothing yet\r\n"), "{said}");
    assert!(
        said.contains("etag: \"1\"") && said.ends_with("{\"n\":1}"),
        "{said}"
    );
}

#[tokio::test]
async fn who_comes_back_with_a_position_misses_nothing_between_two_requests() {
    let site = Site::open(wait).await;
    let first = site.open_stream("/", &[]).await;
    site.held("a", 1).await;
    let event = |data: &str| format!(r#"{{"channel":"a","event":{{"data":"{data}"}}}}"#);
    site.publish(&event("one")).await;
    let first = crate::world::Answer::parse(first.rest().await.as_bytes());
    assert_eq!((first.status, first.text()), (200, "one\n"));
    let cursor = first.field("tidings-cursor").unwrap();
    site.publish(&event("two")).await;
    site.publish(&event("three")).await;
    for fields in [&[("Last-Event-ID", cursor)][..], &[]] {
        let target = match fields {
            [] => format!("/?since={cursor}"),
            _ => "/".to_owned(),
        };
        let next = site.ask("GET", &target, fields).await;
        assert_eq!(next.text(), "two\nthree\n", "{target}");
    }
    // One from before a restart is told why that can't be said, with the state as of now.
    let old = "0123456789ab-7";
    let told = site.ask("GET", "/", &[("Last-Event-ID", old)]).await;
    assert_eq!(told.field("tidings-gap"), Some("epoch"));
    assert_eq!(told.text(), r#"{"n":1}"#);
}

#[tokio::test]
async fn what_came_after_a_known_prev_id_answers_at_once() {
    let site = Site::open(wait).await;
    for id in ["5", "6"] {
        let item = format!(r#"{{"channel":"a","id":"{id}","http-response":{{"body":"{id}"}}}}"#);
        site.publish(&item).await;
    }
    let told = site.ask("GET", "/after/5", &[]).await;
    assert_eq!((told.status, told.text()), (200, "6"));
}

/// Answers that need no hold, or one with a status of its own.
fn heads(request: &Request) -> String {
    let stream = ("Grip-Hold", "stream");
    let channel = ("Grip-Channel", "a");
    let filtered = ("Grip-Channel", "a; filter=skip-self");
    let path = request.line.split(' ').nth(1).unwrap();
    match path {
        "/304" => answer(
            "200 OK",
            &[("Grip-Status", "304 Not Modified"), ("ETag", "\"1\"")],
            "",
        ),
        "/held-304" => answer("200 OK", &[stream, channel, ("Grip-Status", "304")], ""),
        "/exposed" => {
            let fields = [
                ("Grip-Expose-Headers", "X-Seen"),
                ("X-Seen", "1"),
                ("X-Not", "1"),
            ];
            answer("200 OK", &fields, "body")
        }
        "/403" => answer("403 Forbidden", &[stream, channel], "no"),
        "/403-filtered" => answer("403 Forbidden", &[stream, filtered], "no"),
        "/body" => {
            let kind = ("Content-Type", "application/grip-instruct");
            let json = r#"{"hold":{"mode":"stream","channels":[{"name":"a"},{"name":"b"}]},
                "response":{"headers":{"Content-Type":"text/event-stream"},
                "body-bin":"OiB4Cgo="}}"#;
            answer("200 OK", &[kind], json)
        }
        "/body-403" => {
            let kind = ("Content-Type", "application/grip-instruct");
            answer("403 Forbidden", &[kind], "{\"secret\":1}")
        }
        "/body-alone" => {
            let kind = ("Content-Type", "application/grip-instruct");
            let json = r#"{"response":{"code":418,"reason":"Teapot","body":"short"}}"#;
            answer("200 OK", &[kind], json)
        }
        "/bad" => answer("200 OK", &[("Grip-Hold", "foo"), channel], "secret"),
        _ => answer("200 OK", &[stream, channel], ""),
    }
}

#[tokio::test]
async fn a_back_end_says_what_its_client_sees_of_the_head() {
    let site = Site::open(heads).await;
    for path in ["/304", "/held-304"] {
        let seen = site.ask("GET", path, &[]).await;
        assert_eq!((seen.status, seen.text()), (304, ""), "{path}");
    }
    let exposed = site.ask("GET", "/exposed", &[]).await;
    assert_eq!(exposed.field("x-seen"), Some("1"));
    assert_eq!(exposed.field("x-not"), None);
    assert_eq!(exposed.text(), "body");
    let alone = site.ask("GET", "/body-alone", &[]).await;
    assert_eq!((alone.status, alone.text()), (418, "short"));
    for path in ["/body-403", "/bad"] {
        let refused = site.ask("GET", path, &[]).await;
        assert_eq!(
            (refused.status, refused.code()),
            (502, "bad-instruction".to_owned())
        );
        assert!(!refused.text().contains("secret"), "{}", refused.text());
    }
    site.held("a", 0).await;
}

#[tokio::test]
async fn a_hold_keeps_the_status_that_it_came_with() {
    let site = Site::open(heads).await;
    for path in ["/403", "/403-filtered"] {
        let mut held = site.open_stream(path, &[]).await;
        let head = held.until("no").await;
        assert!(head.starts_with("HTTP/1.1 403 Forbidden\r\n"), "{head}");
        site.held("a", 1).await;
        site.publish(r#"{"channel":"a","http-stream":{"action":"close"}}"#)
            .await;
        held.rest().await;
    }
    let mut held = site.open_stream("/body", &[]).await;
    let said = held.until(": x\n\n").await;
    assert!(
        !said.contains("hold") && said.contains("text/event-stream"),
        "{said}"
    );
    site.held("b", 1).await;
}

#[tokio::test]
async fn a_hold_that_answers_a_head_request_holds_nothing_and_keeps_the_connection() {
    let site = Site::open(heads).await;
    for path in ["/", "/body", "/403-filtered"] {
        let mut connection = site.open_stream(path, &[]).await;
        connection.until("\r\n\r\n").await;
        drop(connection);
        site.held("a", 0).await;
        let head = format!("HEAD {path} HTTP/1.1\r\nHost: a\r\n\r\n");
        let get = "GET /exposed HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
        let mut io = tokio::net::TcpStream::connect(site.front()).await.unwrap();
        let asked = [head.as_bytes(), get.as_bytes()].concat();
        tokio::io::AsyncWriteExt::write_all(&mut io, &asked)
            .await
            .unwrap();
        let said = String::from_utf8(crate::world::read_all(&mut io).await).unwrap();
        assert_eq!(said.matches("HTTP/1.1 ").count(), 2, "{said}");
        assert!(said.ends_with("\r\n\r\nbody"), "{said}");
        site.held("a", 0).await;
    }
}

#[tokio::test]
async fn a_hold_whose_beginning_breaks_off_or_is_too_long_is_none() {
    fn view(request: &Request) -> String {
        let mode = match request.line.contains("/wait") {
            true => "response",
            false => "stream",
        };
        let hold = [("Grip-Hold", mode), ("Grip-Channel", "a")];
        if request.line.contains("/long") {
            return answer("200 OK", &hold, &"x".repeat((1 << 20) + 1));
        }
        let whole = answer("200 OK", &hold, "cut off here");
        whole[..whole.len() - 5].to_owned()
    }
    let site = Site::open(view).await;
    for (path, code) in [
        ("/cut", "back-end-broken"),
        ("/cut/wait", "back-end-broken"),
        ("/long", "bad-instruction"),
        ("/long/wait", "bad-instruction"),
    ] {
        let refused = site.ask("GET", path, &[]).await;
        assert_eq!((refused.status, &*refused.code()), (502, code), "{path}");
    }
    site.held("a", 0).await;
}

#[tokio::test]
async fn instruction_and_hop_headers_in_a_published_response_are_removed() {
    let site = Site::open(wait).await;
    let poll = site.open_stream("/", &[]).await;
    site.held("a", 1).await;
    let headers = r#"{"Grip-Channel":"secret","M0-Channel":"secret","Upgrade":"secret","X":"1"}"#;
    site.publish(&format!(
        r#"{{"channel":"a","http-response":{{"headers":{headers}}}}}"#
    ))
    .await;
    let response = poll.rest().await;
    assert!(
        response.contains("x: 1") && !response.contains("secret"),
        "{response}"
    );
}
