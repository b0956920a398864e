//! `tidings watch` and `tidings emit` on the channels of Pusher applications.

use serde_json::{Value, json};

use super::World;

const APPS: &str = r#"
pusher.shop = { id = 1, key = "shop-key", secret = "shop-secret" }
pusher.blog = { id = 2, key = "blog-key", secret = "blog-secret" }
"#;

const ORDERS: &str = "pusher:shop/private-orders.1";

impl World {
    /// Runs `tidings emit`, which must succeed, and returns its output.
    fn emit(&self, args: &[&str]) -> String {
        let (code, output, errors) = self.run(&[&["emit"], args].concat());
        assert_eq!(code, 0, "{args:?}: {errors}");
        output
    }

    fn add_token(&self, permissions: &str) -> String {
        let mut args = vec!["token", "--data", "data", "add"];
        args.extend(permissions.split(' '));
        let (code, token, errors) = self.run(&args);
        assert_eq!(code, 0, "{permissions}: {errors}");
        token.trim().to_owned()
    }
}

#[test]
fn a_watch_prints_the_events_of_its_application_or_channel() {
    let world = World::start_with(APPS, &["--dev"]);
    let mut whole_app = world.watch(&["pusher:shop"]);
    let mut one_channel = world.watch(&[ORDERS, "--json", "--exit-after", "1"]);
    world.emit(&["pusher:blog/private-orders.1", "Elsewhere"]);
    for channel in ["private-orders.10", "#server-to-user-7", "a=b@c,d;e", ".."] {
        let scope = format!("pusher:shop/{channel}");
        let mut own = world.watch(&[&scope]);
        assert_eq!(world.emit(&[&scope, "Ping"]), "");
        assert_eq!(own.next(), ["", "event", "Ping", "", &scope, "null"]);
        assert_eq!(whole_app.next(), ["", "event", "Ping", "", &scope, "null"]);
    }

    let shipped = [ORDERS, r"App\Events\Shipped", r#"{"id": 1}"#, "--json"];
    assert_eq!(world.emit(&shipped), "{}\n");
    let item: Value = serde_json::from_str(&one_channel.next()[0]).unwrap();
    assert_eq!(item["event"], r"App\Events\Shipped");
    assert_eq!(item["channel"], "private-orders.1");
    assert_eq!(item["data"], json!({ "id": 1 }));
    assert!(one_channel.child.wait().unwrap().success());
}

#[test]
fn an_emit_with_a_key_is_published_once_and_with_its_exact_numbers() {
    let world = World::start_with(APPS, &["--dev"]);
    let mut watch = world.watch(&[ORDERS]);
    let large = "123456789012345678901234567890";
    for _ in 0..2 {
        world.emit(&[ORDERS, "Paid", large, "--idempotency-key", "k"]);
    }
    world.emit(&[ORDERS, "Last", r#""7""#]);
    assert_eq!(watch.next()[5], large);
    assert_eq!(watch.next()[5], r#""7""#);
}

#[test]
fn a_mistake_is_reported_with_its_exit_code() {
    let world = World::start_with(APPS, &["--dev"]);
    world.server.expect_warnings(&["refused a Pusher client"]);
    for (command, expected_code, expected) in [
        ("emit pusher:shop Paid", 2, "pusher:shop/orders"),
        ("emit pusher:shoop/orders Paid", 4, "shoop"),
        ("emit pusher:shop/a/b Paid", 1, "channel name"),
        ("emit pusher:shop/orders pusher:ping", 1, "pusher:"),
        ("watch pusher:shoop", 4, "shoop"),
        ("watch pusher:shop/a/b", 1, "channel name"),
        ("watch pusher:shop --last 1", 2, "only to `channel:`"),
        ("watch pusher:shop --since a:1 --fail-on-gap", 5, "missed"),
    ] {
        let (code, _, errors) = world.run(&Vec::from_iter(command.split(' ')));
        assert!(errors.contains(expected), "{command}: {errors}");
        assert_eq!(code, expected_code, "{command}: {errors}");
    }
}

#[test]
fn only_a_token_that_names_the_application_can_watch_or_emit() {
    let world = World::start_with(APPS, &[]);
    let reader = world.add_token("--read /.pusher/shop");
    let publisher = world.add_token("--publish /.pusher/shop");
    let every_app = world.add_token("--publish /.pusher/*");
    let watches = [&reader, &publisher].map(|token| world.watch(&[ORDERS, "--token", token]));

    let assert_denied = |args: &[&str], token: &[&str]| {
        let (code, output, errors) = world.run(&[args, token].concat());
        assert_eq!((code, &*output), (4, ""), "{args:?} {token:?}: {errors}");
    };
    let assert_gets_nothing = |token: &[&str]| {
        assert_denied(&["emit", ORDERS, "Forged"], token);
        // A watch that was wrongly accepted would exit at its gap. An unknown name is no different.
        for scope in ["pusher:shop", ORDERS, "pusher:unknown"] {
            assert_denied(&["watch", scope, "--since=a:1", "--fail-on-gap"], token);
        }
    };
    assert_gets_nothing(&[]);
    for permissions in [
        "--read /** --publish /**",
        "--read /*/shop --publish /*/shop",
        "--read /.channels/* --publish /.channels/*",
        "--read /.pusher/blog --publish /.pusher/blog",
        "--console",
    ] {
        println!("{permissions}");
        assert_gets_nothing(&["--token", &world.add_token(permissions)]);
    }
    assert_denied(&["emit", ORDERS, "Forged"], &["--token", &reader]);

    world.emit(&[ORDERS, "First", "--token", &publisher]);
    world.emit(&[ORDERS, "Second", "--token", &every_app]);
    for mut watch in watches {
        assert_eq!(watch.next()[2], "First");
        assert_eq!(watch.next()[2], "Second");
    }
}
