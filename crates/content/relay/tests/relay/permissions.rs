//! A relay grants what the origin grants, and never more.

use auth::Authority;
use client::{Draft, WatchError, Which};
use documents::Store;
use relay::{Config, Error, Relay};
use wire::Status;

use crate::harness::{Node, Origin, next, path, until, within};

async fn connect_error(config: Config) -> Error {
    Relay::connect(config, Authority::for_relay(false))
        .await
        .unwrap_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_relay_token_can_follow_an_origin_with_protected_paths() {
    let origin = Origin::start(64).await;
    let config = |token: Option<&str>| Config {
        token: token.map(str::to_owned),
        ..origin.config(origin.listener.addr)
    };
    let public = Node::start(config(None)).await;
    let reader = origin.add_token("reader", "/**");
    for token in [None, Some("wrong"), Some(&*reader)] {
        assert!(matches!(connect_error(config(token)).await, Error::Token));
    }
    until(|| public.relay.refresh().is_err()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_origin_in_dev_mode_is_not_exposed_to_other_machines() {
    let origin = Origin::dev(64).await;
    let config = Config {
        is_local: false,
        ..origin.config(origin.listener.addr)
    };
    assert!(matches!(connect_error(config).await, Error::DevExposed));
    assert!(origin.relay().await.authority.current().is_dev());
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_written_just_after_a_path_is_protected_stays_private() {
    let origin = Origin::start(64).await;
    let node = origin.chain().await;
    let (mut public, anonymous) = (
        node.listener.watch("", "/", None).await,
        node.listener.client(""),
    );
    for n in 0..6 {
        let secret = format!("/private{n}/a.md");
        origin.add_token(&format!("owner{n}"), &format!("/private{n}/**"));
        origin.publish(&secret, "secret");
        if n % 2 == 0 {
            let error = anonymous
                .fetch(&path(&secret), Which::Current)
                .await
                .unwrap_err();
            assert_eq!(error.status(), Some(Status::Unauthorized));
        }
        let cursor = origin.publish("/public.md", &n.to_string());
        assert_eq!(next(&mut public).await, format!("/public.md {cursor}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_a_token_at_the_origin_ends_its_watch_and_its_cached_reads() {
    let origin = Origin::start(64).await;
    let token = origin.add_token("member", "/private/**");
    let node = origin.chain().await;
    let mut watch = node.listener.watch(&token, "/private/", None).await;
    let cursor = origin.publish("/private/a.md", "secret");
    assert_eq!(next(&mut watch).await, format!("/private/a.md {cursor}"));
    let (client, secret) = (node.listener.client(&token), path("/private/a.md"));
    client.fetch(&secret, Which::Current).await.unwrap();

    origin.revoke("member");
    let error = within(async {
        loop {
            if let Err(error) = watch.next().await {
                return error;
            }
        }
    });
    assert!(matches!(error.await, WatchError::Refused(it) if it.status == Status::Unauthorized));
    let error = client.fetch(&secret, Which::Current).await.unwrap_err();
    assert_eq!(error.status(), Some(Status::Unauthorized));

    origin.revoke("relay");
    until(|| node.relay.refresh().is_err()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_rejected_with_the_address_of_the_origin() {
    let origin = Origin::dev(64).await;
    let client = origin.chain().await.listener.client("");
    let draft = Draft {
        body: "text".into(),
        expected: None,
        metadata: wire::Metadata::new(),
    };
    let error = client.publish(&path("/a.md"), &draft).await.unwrap_err();
    assert_eq!(error.status(), Some(Status::NotPermitted));
    let url = format!("mark://{}", origin.listener.addr);
    assert!(error.to_string().contains(&url), "{error}");
}
