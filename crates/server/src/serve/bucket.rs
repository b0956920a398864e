//! Opens the document bucket, and exchanges commit hints with the other nodes.

use anyhow::Context;
use bucket::{BucketStore, BucketUrl, Config, Peers, decode_hint, encode_hint};
use bus::Bus;
use documents::Retention;
use documents::replica::Bounds;
use futures_util::StreamExt;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::config::Settings;

/// Opens the store after a [`probe`], and adds the exchange of hints to `tasks`. Cancel-safe.
pub(super) async fn open(
    url: &BucketUrl,
    settings: &Settings,
    bus: Option<&Bus>,
    tasks: &mut JoinSet<()>,
) -> anyhow::Result<BucketStore> {
    let config = Config {
        bounds: Bounds {
            ring_len: settings.ring_len,
            keys_max: settings.web_limits.idempotency_keys,
        },
        outage_grace: broker::OUTAGE_GRACE,
        ..Config::default()
    };
    let retention = Retention::new(&settings.document_retention);
    let opening = Box::pin(async {
        BucketStore::open_with_retention(url.connect()?, config, retention).await
    });
    let store = opening.await.with_context(|| describe_opening(url))?;
    tracing::info!(bucket = %url, "opened the document bucket");
    if let Some(address) = settings.bucket.listen {
        let context = || format!("listen on {address} (TCP; change it in `peers.listen`)");
        let listener = TcpListener::bind(address).await.with_context(context)?;
        let peers = Peers::new(store.clone()).await?;
        tasks.spawn(peers.run(listener, settings.bucket.peers()?));
    } else if bus.is_none() {
        tracing::info!(
            "without `[peers]` or `[bus]`, other nodes' writes are announced within 5 s"
        );
    }
    if let Some(bus) = bus {
        exchange_hints(&store, bus, tasks).await?;
    }
    Ok(store)
}

/// Fails if a bucket is configured, and does not enforce conditional writes.
pub(super) async fn probe(settings: &Settings) -> anyhow::Result<()> {
    let Some(url) = settings.bucket.url()? else {
        return Ok(());
    };
    let probe = async { url.connect()?.probe().await };
    probe.await.with_context(|| describe_opening(&url))
}

fn describe_opening(url: &BucketUrl) -> String {
    format!(
        "open {url} (`documents.store`; the endpoint, region and credentials come from the \
         AWS_*, GOOGLE_* or AZURE_* variables)"
    )
}

/// Uses core NATS, since a lost hint only delays a change until the next poll.
async fn exchange_hints(
    store: &BucketStore,
    bus: &Bus,
    tasks: &mut JoinSet<()>,
) -> anyhow::Result<()> {
    let (client, subject) = (bus.client().clone(), bus.subject(&["documents", "hints"]));
    let hints = client.subscribe(subject.clone()).await;
    let mut hints = hints.context("subscribe to commit hints")?;
    let (store, mut commits) = (store.clone(), store.commits());
    tasks.spawn(async move {
        while let Some(message) = hints.next().await {
            if let Some(number) = decode_hint(&message.payload) {
                store.hint(number);
            }
        }
    });
    tasks.spawn(async move {
        while commits.changed().await.is_ok() {
            let hint = encode_hint(*commits.borrow_and_update()).to_vec();
            if let Err(error) = client.publish(subject.clone(), hint.into()).await {
                tracing::debug!(%error, "cannot publish a commit hint");
            }
        }
    });
    Ok(())
}
