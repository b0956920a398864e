//! Connecting, names and leases.

use std::collections::HashSet;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use bus::Bus;
use testkit::nats::Nats;
use testkit::process::free_tcp_port;
use testkit::tcp::Link;

use crate::{config, connect};

/// A server that greets one client with `info`.
fn greeter(info: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("nats://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        write!(client, "INFO {info}\r\n").unwrap();
        let lines = BufReader::new(client.try_clone().unwrap()).lines();
        for _ in lines.map_while(Result::ok).filter(|line| line == "PING") {
            let _ = client.write_all(b"PONG\r\n");
        }
    });
    url
}

#[tokio::test]
async fn unusable_servers_are_refused_with_the_fix() {
    testkit::needs!("nats");
    let nats = Nats::start_with(1, "authorization { user: app, password: \"p@ss word\" }");
    let address = nats.addresses()[0];
    let old = r#"{"version":"2.9.25","jetstream":true,"max_payload":1024}"#;
    let plain = r#"{"version":"2.12.1","max_payload":1024}"#;
    for (url, fix) in [
        (greeter(old), "upgrade to 2.12.1"),
        (greeter(plain), "--jetstream"),
        (format!("nats://{}", free_tcp_port()), "NATS is running"),
        (format!("nats://app:hunter2@{address}"), "the credentials"),
        (format!("http://app:hunter2@{address}"), "nats://HOST:4222"),
    ] {
        let error = Bus::connect(&config(&url, "t")).await.unwrap_err();
        let error = error.to_string();
        assert!(error.contains(fix) && !error.contains("hunter2"), "{error}");
    }
    let mut config = config(&format!(" nats://app:p%40ss%20word@{address}, "), "t");
    config.replicas = Some(3);
    let error = Bus::connect(&config).await.unwrap_err().to_string();
    assert!(error.contains("bus.replicas"), "{error}");
    config.replicas = None;
    assert_eq!(Bus::connect(&config).await.unwrap().replicas(), 1);
}

#[tokio::test]
async fn names_become_distinct_literal_tokens() {
    testkit::needs!("nats");
    let nats = Nats::shared();
    let bus = connect(&nats.url(), "names").await;
    let names = [
        "", "%", "%25", "*", ">", "a.b", "a b", "a", "A", "é", "\r\n",
    ];
    let subjects = names.map(|name| bus.subject(&[name]));
    assert_eq!(subjects.iter().collect::<HashSet<_>>().len(), names.len());
    for subject in subjects {
        let token = subject.strip_prefix("names.").unwrap();
        assert!(!token.is_empty() && !token.contains(['.', '*', '>', ' ', '\n']));
    }
}

#[tokio::test]
async fn a_lease_passes_on_when_it_is_released_or_its_holder_is_cut_off() {
    testkit::needs!("nats");
    let nats = Nats::shared();
    let link = Link::to(nats.addresses()[0]);
    let a = connect(&nats.url(), "leases").await;
    let b = connect(&format!("nats://{}", link.address()), "leases").await;
    assert_eq!(a.leader("job").await.unwrap(), None);

    let first = a.elect("job").await;
    assert_eq!(b.leader("job").await.unwrap().unwrap(), a.node());
    drop(first);
    let second = b.elect("job").await;
    assert_eq!(a.leader("job").await.unwrap().unwrap(), b.node());

    link.cut();
    let (third, ()) = tokio::join!(a.elect("job"), second.lost());
    assert!(third.is_held());
    a.close().await;
    assert!(!third.is_held());
}
