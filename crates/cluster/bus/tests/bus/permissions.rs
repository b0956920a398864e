//! A NATS user with limited permissions.

use bus::{Bus, Error};
use testkit::nats::Nats;

use crate::{config, connect, open};

fn url(nats: &Nats, user: &str) -> String {
    format!("nats://{user}:secret@{}", nats.addresses()[0])
}

fn start(users: &[(&str, &str)]) -> Nats {
    let users = users.iter().map(|(name, permissions)| {
        format!("{{ user: {name}, password: secret, permissions: {{ {permissions} }} }}")
    });
    let users = users.collect::<Vec<_>>().join("\n");
    Nats::start_with(1, &format!("authorization {{ users: [{users}] }}"))
}

#[tokio::test]
async fn a_request_that_is_not_permitted_fails_with_the_permission() {
    testkit::needs!("nats");
    let nats = start(&[
        ("deaf", r#"subscribe: ["t.>"]"#),
        ("api", r#"publish: ["t.>"]"#),
        ("reader", r#"publish: { deny: ["t.log.>"] }"#),
    ]);
    let refusal = async |user| match Bus::connect(&config(&url(&nats, user), "t")).await {
        Err(Error::Refused(message)) => message,
        other => panic!("{other:?}"),
    };
    let append = async {
        let log = open(&connect(&url(&nats, "reader"), "t").await).await;
        log.append("x".into(), None).await.unwrap_err().to_string()
    };
    let (deaf, api, reader) = tokio::join!(refusal("deaf"), refusal("api"), append);
    assert!(deaf.contains("subscribe to `_INBOX.>`"), "{deaf}");
    assert!(api.contains("to `$JS.API.STREAM.INFO.t_leases`"), "{api}");
    assert!(reader.contains("publish to `t.log.test."), "{reader}");
}
