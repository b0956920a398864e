//! Back ends that are away, silent, or die on the way.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use proxy::{Config, Limits, Origin, Route};
use tokio::io::AsyncWriteExt;
use tokio::sync::Notify;

use crate::stage::{Front, PATIENCE, back_end, mirror, read_head, read_until, rest};

const REQUEST: &str = "GET /there HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";

#[tokio::test]
async fn a_back_end_that_refuses_is_a_502_and_one_that_is_silent_a_504() {
    let front = Front::to("http://127.0.0.1:1".parse().unwrap()).await;
    let answer = front.ask(REQUEST).await;
    assert!(answer.starts_with("HTTP/1.1 502 "), "{answer}");
    assert!(!answer.contains("127.0.0.1"), "{answer}");
    assert_eq!(front.proxy.stats().unreachable, 1);

    let silent =
        back_end(|_, mut stream| async move { while read_head(&mut stream).await.is_some() {} });
    let limits = Limits {
        head_timeout: Duration::from_millis(50),
        ..Limits::default()
    };
    let front = Front::limited(silent.await, limits).await;
    let answer = front.ask(REQUEST).await;
    assert!(answer.starts_with("HTTP/1.1 504 "), "{answer}");
    assert_eq!(front.proxy.stats().silent, 1);
}

#[tokio::test]
async fn a_back_end_that_dies_before_its_answer_is_a_502() {
    for said in [
        "",
        "HTTP/1.1 200 OK\r\nConte",
        "HTTP/1.1 two hundred\r\n\r\n",
    ] {
        let dying = back_end(move |_, mut stream| async move {
            read_head(&mut stream).await;
            stream.write_all(said.as_bytes()).await.unwrap();
        });
        let front = Front::to(dying.await).await;
        let answer = front.ask(REQUEST).await;
        assert!(answer.starts_with("HTTP/1.1 502 "), "{said}: {answer}");
        assert_eq!(front.proxy.stats().broken, 1, "{said}");
    }
}

#[tokio::test]
async fn a_back_end_that_dies_in_its_answer_never_gives_a_clean_end() {
    for framing in [
        "Content-Length: 9\r\n\r\n",
        "Transfer-Encoding: chunked\r\n\r\n4\r\n",
    ] {
        let is_read = Arc::new(Notify::new());
        let death = is_read.clone();
        let dying = back_end(move |_, mut stream| {
            let death = death.clone();
            async move {
                read_head(&mut stream).await;
                let said = format!("HTTP/1.1 200 OK\r\n{framing}half");
                stream.write_all(said.as_bytes()).await.unwrap();
                death.notified().await;
            }
        });
        let front = Front::to(dying.await).await;
        let mut client = front.dial().await;
        client.write_all(REQUEST.as_bytes()).await.unwrap();
        read_until(&mut client, "half").await.unwrap();
        is_read.notify_one();
        let end = rest(&mut client).await;
        assert!(!end.contains('0'), "{framing}: {end}");
        assert_eq!(front.proxy.stats().cut, 1, "{framing}");
    }
}

/// Answers the first request and closes the connection when it has read the second one's head, as
/// a back end does that closes an unused connection just when it is used again.
async fn forgetful() -> (Origin, Arc<AtomicUsize>) {
    let heads = Arc::new(AtomicUsize::new(0));
    let counting = heads.clone();
    let origin = back_end(move |number, mut stream| {
        let heads = counting.clone();
        async move {
            while read_head(&mut stream).await.is_some() {
                if heads.fetch_add(1, Ordering::Relaxed) > 0 && number == 0 {
                    return;
                }
                let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
                stream.write_all(answer).await.unwrap();
            }
        }
    });
    (origin.await, heads)
}

#[tokio::test]
async fn what_meets_a_closing_connection_is_repeated_only_if_that_does_no_harm() {
    for (second, status, heads_seen) in [
        ("GET / HTTP/1.1\r\n", "200", 3),
        ("POST / HTTP/1.1\r\n", "502", 2),
        ("PUT / HTTP/1.1\r\nContent-Length: 1\r\n", "502", 2),
    ] {
        let (origin, heads) = forgetful().await;
        let front = Front::to(origin).await;
        assert!(front.ask(REQUEST).await.starts_with("HTTP/1.1 200 "));
        let body = if second.contains("Length") { "x" } else { "" };
        let second = format!("{second}Host: a\r\nConnection: close\r\n\r\n{body}");
        let answer = front.ask(&second).await;
        let expected = format!("HTTP/1.1 {status} ");
        assert!(answer.starts_with(&expected), "{second}: {answer}");
        assert_eq!(heads.load(Ordering::Relaxed), heads_seen, "{second}");
    }
}

#[tokio::test]
async fn a_connection_that_was_closed_while_unused_is_not_used() {
    let is_closed = Arc::new(Notify::new());
    let closing = is_closed.clone();
    let origin = back_end(move |_, mut stream| {
        let is_closed = closing.clone();
        async move {
            read_head(&mut stream).await;
            let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
            stream.write_all(answer).await.unwrap();
            drop(stream);
            is_closed.notify_one();
        }
    });
    let front = Front::to(origin.await).await;
    let post = "POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 1\r\n\r\nx";
    for _ in 0..20 {
        let answer = front.ask(post).await;
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
        is_closed.notified().await;
    }
}

#[tokio::test]
async fn requests_go_to_the_back_ends_that_can_take_them() {
    let away: Origin = "http://127.0.0.1:1".parse().unwrap();
    let route = Route {
        back_ends: vec![away.clone(), mirror().await],
        ..Route::to(away.clone())
    };
    let front = Front::with(Config {
        routes: vec![route],
        ..Config::default()
    });
    let front = front.await;
    for _ in 0..20 {
        let answer = front.ask(REQUEST).await;
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    }
    let health = &front.proxy.back_ends()[0];
    assert_eq!(
        (&*health.origin, health.is_passed_over),
        (away.as_str(), true)
    );
    assert!(health.failures < 5, "{health:?}");

    // With nobody else it is tried each time.
    let front = Front::to(away).await;
    for tries in 1..5 {
        assert!(front.ask(REQUEST).await.starts_with("HTTP/1.1 502 "));
        assert_eq!(front.proxy.stats().unreachable, tries);
    }
}

#[tokio::test]
async fn a_body_that_pauses_for_too_long_is_ended_and_its_side_is_named() {
    let limits = Limits {
        body_idle_timeout: Duration::from_millis(50),
        ..Limits::default()
    };
    let origin = back_end(|_, mut stream| async move {
        read_head(&mut stream).await;
        let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf";
        stream.write_all(answer).await.unwrap();
        read_head(&mut stream).await;
    });
    let front = Front::limited(origin.await, limits.clone()).await;
    front.ask(REQUEST).await;
    assert_eq!(front.proxy.stats().cut, 1);

    let origin =
        back_end(|_, mut stream| async move { while read_head(&mut stream).await.is_some() {} });
    let front = Front::limited(origin.await, limits).await;
    let upload = "PUT / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 9\r\n\r\nhalf";
    let answer = front.ask(upload).await;
    assert!(answer.starts_with("HTTP/1.1 408 "), "{answer}");
    assert_eq!(front.proxy.stats().uploads_cut, 1);
}

#[tokio::test]
async fn a_client_that_leaves_frees_its_back_end() {
    for said in ["", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf"] {
        let has_request = Arc::new(Notify::new());
        let is_left = Arc::new(Notify::new());
        let (asked, left) = (has_request.clone(), is_left.clone());
        let origin = back_end(move |_, mut stream| {
            let (asked, left) = (asked.clone(), left.clone());
            async move {
                read_head(&mut stream).await;
                stream.write_all(said.as_bytes()).await.unwrap();
                asked.notify_one();
                assert_eq!(read_head(&mut stream).await, None);
                left.notify_one();
            }
        });
        let front = Front::to(origin.await).await;
        let mut client = front.dial().await;
        client.write_all(REQUEST.as_bytes()).await.unwrap();
        has_request.notified().await;
        drop(client);
        let waiting = tokio::time::timeout(PATIENCE, is_left.notified());
        waiting.await.expect("the back end's connection is closed");
        assert_eq!(front.proxy.stats().cut, 0, "leaving is no fault");
    }
}
