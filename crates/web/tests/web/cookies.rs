//! Tokens in a cookie: what they are good for, and for whose pages.

use crate::listener::{Socket, Stream, tell};
use crate::world::{Answer, TOKEN_COOKIE, World, token};
use serde_json::json;

const SECRET: &str = "/v1/documents/private/a.md";

async fn world() -> World {
    let tokens = token("reader", "/private/**", &["read"])
        + &token("writer", "/**", &["read", "publish"])
        + &token("late", "/private/**", &["read"]).replace(
            "operations",
            "expires = \"2020-01-01T00:00:00Z\"\noperations",
        );
    let world = World::with_tokens(&tokens).await;
    let writer = [("Authorization", "Bearer writer")];
    assert_eq!(world.put(SECRET, &writer, "x").await.status, 201);
    world
}

fn cookie(token: &str) -> String {
    format!("theme=dark; {TOKEN_COOKIE}={token}")
}

#[tokio::test]
async fn a_cookie_reads_and_follows_and_says_what_is_wrong_with_it() {
    let world = world().await;
    let refused = |answer: Answer| (answer.status, answer.code());
    let unauthorized = (401, "unauthorized".to_owned());
    for target in [SECRET, "/v1/watch?scope=/private/"] {
        assert_eq!(refused(world.get(target).await), unauthorized);
        for bad in ["nobody", "late"] {
            let told = world
                .ask("GET", target, &[("Cookie", &cookie(bad))], b"")
                .await;
            assert!(
                told.text().contains("unknown or has expired"),
                "{}",
                told.text()
            );
            assert_eq!(refused(told), unauthorized);
        }
    }
    let reader = cookie("reader");
    let reader = [("Cookie", &*reader)];
    assert_eq!(world.ask("GET", SECRET, &reader, b"").await.text(), "x");
    let mut stream = Stream::open(world.addr, "/v1/watch?scope=/private/", &reader).await;
    let mut socket = Socket::open(world.addr, &reader).await;
    socket.send(&json!({"t": "hello", "v": 1})).await;
    assert_eq!(socket.frame().await["t"], "hello");
    assert_eq!(socket.subscribe("1", "/private/", None).await["t"], "ack");
    tell(&world.store, "/private/a", 1);
    assert_eq!(stream.next_told().await.data["name"], "/private/a");
    // Whoever sends both means the header.
    let both = [reader[0], ("Authorization", "Bearer nobody")];
    assert_eq!(world.ask("GET", SECRET, &both, b"").await.status, 401);
    let two = format!("{}; {TOKEN_COOKIE}=writer", reader[0].1);
    let told = world.ask("GET", SECRET, &[("Cookie", &two)], b"").await;
    assert!(
        told.text().contains("conflicting values"),
        "{}",
        told.text()
    );
    world.stop().await;
}

#[tokio::test]
async fn a_cookie_speaks_for_no_page_that_may_not_use_the_server_and_never_writes() {
    let world = world().await;
    let writer = cookie("writer");
    let writer = ("Cookie", &*writer);
    let own = format!("https://{}", world.addr);
    for (field, status) in [
        (("Origin", "https://app.example"), 200),
        (("Origin", &*own), 200),
        (("Sec-Fetch-Site", "same-origin"), 200),
        (("Sec-Fetch-Site", "none"), 200),
        (("Origin", "https://evil.example"), 401),
        (("Origin", "null"), 401),
        (("Sec-Fetch-Site", "cross-site"), 401),
        (("Sec-Fetch-Site", "same-site"), 401),
    ] {
        let told = world.ask("GET", SECRET, &[writer, field], b"").await;
        assert_eq!(told.status, status, "{field:?}");
    }
    let evil = [writer, ("Origin", "https://evil.example")];
    let refused = Socket::open(world.addr, &evil).await;
    assert!(
        refused.head.starts_with("HTTP/1.1 403 "),
        "{}",
        refused.head
    );
    let listed = [writer, ("Origin", "https://app.example")];
    for fields in [&evil[..], &listed, &[writer]] {
        let told = world.put("/v1/documents/notes/b.md", fields, "x").await;
        assert_eq!((told.status, told.code()), (401, "unauthorized".to_owned()));
    }
    world.stop().await;
}
