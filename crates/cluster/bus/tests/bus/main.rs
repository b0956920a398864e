//! Tests against real NATS servers.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod brokers;
mod connection;
mod damage;
mod hosted;
mod log;
mod permissions;
mod storage;

use bus::{Bus, Config, Log, LogConfig};

fn config(url: &str, name: &str) -> Config {
    Config {
        url: url.to_owned(),
        name: name.to_owned(),
        ..Config::default()
    }
}

async fn connect(url: &str, name: &str) -> Bus {
    Bus::connect(&config(url, name)).await.unwrap()
}

async fn open(bus: &Bus) -> Log {
    let config = LogConfig {
        name: "test".to_owned(),
        ..LogConfig::default()
    };
    bus.log(config).await.unwrap()
}
