//! The NATS streams, bucket and Postgres database that clusters of releases wrote.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;

use async_nats::HeaderMap;
use base64::prelude::{BASE64_STANDARD, Engine};
use object_store::ObjectStoreExt;
use object_store::aws::AmazonS3Builder;
use postgres::cluster::Record;
use serde::Deserialize;
use serde_json::Value;
use testkit::minio::{BUCKET, Minio};
use testkit::nats::Nats;
use testkit::postgres::Cluster as Postgres;
use wire::ContentHash;

use super::Cluster;
use crate::stored_data::finite_streams::Backend;
use crate::stored_data::fixture;
use crate::stored_data::transcript::{
    assert_changes_are_captured, assert_webhook_requests, replay, replay_matching,
};

/// The `bus.name` of the fixture.
const NAME: &str = "released";

/// One line of `nats.ndjson`.
#[derive(Deserialize)]
#[serde(untagged)]
enum Line {
    Stream {
        stream: Value,
    },
    Message {
        subject: String,
        headers: BTreeMap<String, String>,
        data: String,
    },
}

#[tokio::test]
async fn a_node_opens_the_streams_bucket_and_database_of_the_release() {
    testkit::needs!("minio", "nats", "postgres");
    let minio = Minio::shared();
    let postgres = Postgres::start();
    let mut cluster = Cluster::on(Arc::new(Nats::start(1)), &fixture("6ed87b7/tidings.toml"));
    postgres.sql(&fixture("6ed87b7/postgres.sql"));
    restore_streams("6ed87b7", &cluster.nats).await;
    restore_bucket("6ed87b7", &minio, &cluster.name).await;

    cluster.environment = minio.environment();
    let store = format!("s3://{BUCKET}/{}", cluster.name);
    let variables = [
        ("TIDINGS_BUS_NAME", NAME),
        ("TIDINGS_DATABASE_URL", &postgres.url()),
        ("TIDINGS_DOCUMENTS_STORE", &store),
        ("TIDINGS_HOLDS_PUBLISH_LISTEN", "off"),
    ];
    let node = cluster.node_with("node", &["--dev"], &variables);
    replay(&node, "6ed87b7/cluster.ndjson");
    replay(&node, "6ed87b7/postgres.ndjson");
    assert_changes_are_captured(&node);

    // Under another name, the release's slot would be left behind, and would retain WAL for ever.
    let oid = postgres.sql("select oid from pg_database where datname = current_database()");
    let hash = ContentHash::of(format!("{oid} {NAME}").as_bytes()).hex();
    let slots = "select slot_name from pg_replication_slots where database = current_database()";
    assert_eq!(
        postgres.sql(slots),
        format!("tidings_cluster_{}", &hash[..16])
    );
}

#[tokio::test]
async fn a_new_node_has_the_event_log_of_the_release_after_its_streams_are_compacted() {
    testkit::needs!("nats");
    let nats = Arc::new(Nats::start(1));
    restore_streams("6ed87b7", &nats).await;
    let cluster = Cluster::on(nats, "");
    let start = |name| cluster.node_with(name, &["--dev"], &[("TIDINGS_BUS_NAME", NAME)]);
    let old = start("old");
    let (status, _) = old.web("POST", "/v1/event-log/compact", "", "").unwrap();
    assert_eq!(status, 200);
    let jetstream =
        async_nats::jetstream::new(async_nats::connect(cluster.nats.url()).await.unwrap());
    let stream = jetstream.get_stream("released_events-1").await.unwrap();
    assert!(stream.cached_info().state.first_sequence > 1);
    let new = start("new");
    replay_matching(&new, "6ed87b7/cluster.ndjson", "/v1/event");
}

#[tokio::test]
async fn a_node_reads_the_snapshot_of_an_event_log_that_the_release_compacted() {
    testkit::needs!("nats");
    let nats = Arc::new(Nats::start(1));
    restore_streams("448cdbb", &nats).await;
    let cluster = Cluster::on(nats, "");
    let node = cluster.node_with("node", &["--dev"], &[("TIDINGS_BUS_NAME", NAME)]);
    replay(&node, "448cdbb/cluster.ndjson");
}

#[tokio::test]
async fn a_node_opens_retained_data_finite_streams_and_pushers_log() {
    testkit::needs!("minio", "nats");
    let minio = Minio::shared();
    let mut cluster = Cluster::on(Arc::new(Nats::start(1)), &fixture("53e26c3/tidings.toml"));
    restore_streams("53e26c3", &cluster.nats).await;
    restore_bucket("53e26c3", &minio, &cluster.name).await;

    let backend = Backend::start();
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    cluster.environment = [minio.environment(), backend.environment()].concat();
    let store = format!("s3://{BUCKET}/{}", cluster.name);
    let url = format!("http://{}", receiver.local_addr().unwrap());
    let variables = [
        ("TIDINGS_BUS_NAME", NAME),
        ("TIDINGS_DOCUMENTS_STORE", &store),
        ("TIDINGS_PUSHER_SHOP_WEBHOOK", &url),
    ];
    let node = cluster.node_with("node", &["--dev"], &variables);
    assert_webhook_requests(&receiver, "53e26c3/cluster-webhooks.ndjson", "pusher.shop");
    replay(&node, "53e26c3/cluster.ndjson");
    backend.assert_reads("53e26c3/cluster-streams.ndjson");
}

/// A node reads this log only from its end, so only a rolling upgrade meets the release's records.
#[test]
fn records_of_row_changes_are_read_and_written_as_in_the_release() {
    testkit::needs!("nats");
    let mut messages = Vec::new();
    for line in lines("6ed87b7") {
        if let Line::Message { subject, data, .. } = line
            && subject.starts_with("released.log.rows.")
        {
            let bytes = BASE64_STANDARD.decode(data).unwrap();
            let record = Record::decode(&bytes).unwrap();
            assert_eq!(record.encode(), bytes);
            messages.extend(
                record
                    .transactions
                    .into_iter()
                    .flat_map(|commit| commit.messages),
            );
        }
    }
    let kinds: String = messages
        .iter()
        .map(|message| char::from(message[0]))
        .collect();
    assert_eq!(kinds, "BRIC", "Begin, Relation, Insert and Commit");
}

fn lines(release: &str) -> Vec<Line> {
    let dump = fixture(&format!("{release}/nats.ndjson"));
    dump.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

async fn restore_streams(release: &str, nats: &Nats) {
    let client = async_nats::connect(nats.url()).await.unwrap();
    for line in lines(release) {
        let mut header_map = HeaderMap::new();
        let (subject, payload) = match line {
            Line::Stream { stream } => {
                let name = stream["name"].as_str().unwrap();
                (
                    format!("$JS.API.STREAM.CREATE.{name}"),
                    stream.to_string().into_bytes(),
                )
            }
            Line::Message {
                subject,
                headers,
                data,
            } => {
                for (name, value) in headers {
                    header_map.insert(name, value);
                }
                (subject, BASE64_STANDARD.decode(data).unwrap())
            }
        };
        let request = client.request_with_headers(subject, header_map, payload.into());
        let response: Value = serde_json::from_slice(&request.await.unwrap().payload).unwrap();
        assert!(response["error"].is_null(), "{response}");
    }
}

async fn restore_bucket(release: &str, minio: &Minio, prefix: &str) {
    let mut builder = AmazonS3Builder::new().with_bucket_name(BUCKET);
    for (name, value) in minio.environment() {
        if let Ok(key) = name.to_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    let bucket = builder.build().unwrap();
    let objects: BTreeMap<String, String> =
        serde_json::from_str(&fixture(&format!("{release}/bucket.json"))).unwrap();
    for (name, content) in objects {
        let path = format!("{prefix}/{name}").into();
        bucket.put(&path, content.into()).await.unwrap();
    }
}
