//! NATS with little or no storage.

use std::time::Duration;

use bus::async_nats::jetstream::stream::{self, StorageType};
use bus::{AppendError, Bus, Error, Event, Log, LogConfig};
use bytes::Bytes;
use testkit::nats::Nats;

use crate::{config, connect, open};

/// The limits that NATS's Helm chart writes, with a small volume.
const HELM: &str = "max_memory_store: 0, max_file_store: 4MB";

async fn stream_config(bus: &Bus, name: &str) -> stream::Config {
    let stream = bus.jetstream().get_stream(name).await.unwrap();
    stream.cached_info().config.clone()
}

/// Appends records of `size` bytes until one fails. Returns how many were stored, and the cause.
async fn fill(log: &Log, size: usize) -> (usize, String) {
    let record = Bytes::from(vec![0; size]);
    for stored in 0..100 {
        match log.append(record.clone(), None).await {
            Ok(_) => {}
            Err(AppendError::Bus(Error::Full(cause))) => return (stored, cause),
            Err(error) => panic!("{error}"),
        }
    }
    panic!("the limit was never reached");
}

#[tokio::test]
async fn one_server_without_memory_holds_leases_and_refuses_a_log_in_memory() {
    testkit::needs!("nats");
    let nats = Nats::start_limited(1, HELM, "");
    let bus = connect(&nats.url(), "t").await;
    renews_a_lease(&bus).await;
    refuses_a_log_in_memory(&bus).await;
}

#[tokio::test]
async fn three_servers_without_memory_hold_leases_also_after_an_upgrade() {
    testkit::needs!("nats");
    let nats = Nats::start_limited(3, HELM, "");
    let bus = connect(&nats.url(), "t").await;
    renews_a_lease(&bus).await;
    refuses_a_log_in_memory(&bus).await;

    create_released_leases(&bus).await;
    renews_a_lease(&connect(&nats.url(), "old").await).await;
}

#[tokio::test]
async fn an_upgrade_keeps_the_leases_if_nats_has_memory() {
    testkit::needs!("nats");
    let nats = Nats::start_with(1, "");
    let bus = connect(&nats.url(), "t").await;
    let before = create_released_leases(&bus).await;
    connect(&nats.url(), "old").await;
    let after = before.get_info().await.unwrap();
    assert_eq!(after.created, before.cached_info().created);
    assert_eq!(after.config.storage, StorageType::Memory);
    assert_eq!(after.config.max_bytes, 1 << 20);
}

/// Creates the stream of earlier releases. Without memory, it refuses its second message.
async fn create_released_leases(bus: &Bus) -> stream::Stream {
    let released = stream::Config {
        name: "old_leases".into(),
        subjects: vec!["old.lease.*".into()],
        max_age: bus::LEASE_TTL,
        max_messages_per_subject: 1,
        num_replicas: bus.replicas(),
        storage: StorageType::Memory,
        ..stream::Config::default()
    };
    bus.jetstream().create_stream(released).await.unwrap()
}

async fn renews_a_lease(bus: &Bus) {
    let name = format!("{}_leases", bus.name());
    assert_eq!(stream_config(bus, &name).await.storage, StorageType::File);
    let lease = bus.elect("job").await;
    let mut stream = bus.jetstream().get_stream(name).await.unwrap();
    let claimed = stream.cached_info().state.last_sequence;
    let mut polls = tokio::time::interval(Duration::from_millis(100));
    while stream.info().await.unwrap().state.last_sequence == claimed && lease.is_held() {
        polls.tick().await;
    }
    assert!(lease.is_held());
}

async fn refuses_a_log_in_memory(bus: &Bus) {
    let config = LogConfig {
        name: "memory".into(),
        bytes_max: Some(16 << 20),
        in_memory: true,
        ..LogConfig::default()
    };
    let refusal = bus.log(config).await.unwrap_err().to_string();
    assert!(refusal.contains("needs 16 MiB of memory"), "{refusal}");
}

#[tokio::test]
async fn an_account_that_requires_sizes_works_and_its_limits_drop_no_record() {
    testkit::needs!("nats");
    let account = "accounts { app { users: [{user: app, password: app}]\n\
                   jetstream { max_mem: 0, max_file: 300MB, max_bytes_required: true } } }\n\
                   no_auth_user: app\nmax_payload: 64KB";
    let nats = Nats::start_with(1, account);
    let bus = connect(&nats.url(), "default").await;
    let log = open(&bus).await;
    assert_eq!(stream_config(&bus, log.stream()).await.max_bytes, 256 << 20);
    let second = LogConfig {
        name: "second".into(),
        ..LogConfig::default()
    };
    let refusal = bus.log(second).await.unwrap_err().to_string();
    assert!(refusal.contains("needs 256 MiB of file"), "{refusal}");

    let mut config = config(&nats.url(), "sized");
    config.shard_bytes = Some(1 << 20);
    let bus = Bus::connect(&config).await.unwrap();
    let log = open(&bus).await;
    bus.probe_logs().await.unwrap();
    assert_eq!(log.head().await.unwrap().cursor.seq.get(), 0);
    // The limit falls inside a record of five messages, and then on one of a single message.
    let (large, cause) = fill(&log, 300_000).await;
    assert!(large == 3 && cause.contains("--max-bytes"), "{cause}");
    let (small, _) = fill(&log, 10_000).await;
    let quotas = bus.measure_quotas().await.unwrap();
    let quotas: Vec<_> = quotas.iter().map(ToString::to_string).collect();
    let expected = [
        "server uses 1.0 MiB",
        "account uses 1.0 of 300.0 MiB",
        "sized_test uses 1.0 of 1.0 MiB",
    ];
    assert_eq!(quotas, expected);

    let mut stream = stream_config(&bus, log.stream()).await;
    stream.max_bytes *= 2;
    bus.jetstream().update_stream(stream).await.unwrap();
    log.append(vec![0; 300_000].into(), None).await.unwrap();
    let mut follower = log.follow(None);
    assert!(matches!(follower.next().await, Event::Reset(start, _) if start.seq.get() == 0));
    for _ in 0..=large + small {
        assert!(matches!(follower.next().await, Event::Record(_)));
    }
}

#[tokio::test]
async fn a_size_does_not_change_an_existing_stream() {
    testkit::needs!("nats");
    let nats = Nats::shared();
    let bus = connect(&nats.url(), "existing").await;
    let log = open(&bus).await;
    let mut released = stream_config(&bus, log.stream()).await;
    released.discard = stream::DiscardPolicy::Old;
    bus.jetstream().update_stream(&released).await.unwrap();

    let mut config = config(&nats.url(), "existing");
    config.shard_bytes = Some(1 << 20);
    let log = open(&Bus::connect(&config).await.unwrap()).await;
    log.append(vec![0; 2 << 20].into(), None).await.unwrap();
    assert_eq!(stream_config(&bus, log.stream()).await, released);
}
