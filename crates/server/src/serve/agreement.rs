//! Compares a node's settings with those of the other nodes.

use std::time::Duration;

use anyhow::{bail, ensure};
use auth::Authority;
use bucket::BucketUrl;
use bus::Bus;
use futures_util::StreamExt;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// How long the other nodes have to report their declarations.
const RESPONSE_TIME: Duration = Duration::from_millis(250);

/// Compares declarations. Each node reads its own file, so they differ until all have reloaded.
pub(super) struct Peers {
    bus: Bus,
    digest: watch::Sender<String>,
    _responder: JoinSet<()>,
}

impl Peers {
    /// Reports the `digest` of this node's declarations to the nodes that ask.
    pub(super) async fn join(bus: &Bus, digest: String) -> anyhow::Result<Self> {
        let (digest, current) = watch::channel(digest);
        let mut tasks = JoinSet::new();
        respond(
            bus,
            &["declarations"],
            move || current.borrow().clone(),
            &mut tasks,
        )
        .await?;
        Ok(Self {
            bus: bus.clone(),
            digest,
            _responder: tasks,
        })
    }

    /// Replaces this node's digest, and counts the nodes that respond with another.
    pub(super) async fn compare(&self, digest: String) -> usize {
        self.digest.send_replace(digest.clone());
        let mut differing = 0;
        let counting = async {
            let client = self.bus.client();
            let inbox = client.new_inbox();
            let mut responses = client.subscribe(inbox.clone()).await?;
            client
                .publish_with_reply(self.bus.subject(&["declarations"]), inbox, "".into())
                .await?;
            while let Some(response) = responses.next().await {
                differing += usize::from(response.status.is_none() && response.payload != digest);
            }
            anyhow::Ok(())
        };
        let _ = tokio::time::timeout(RESPONSE_TIME, counting).await;
        differing
    }
}

/// Fails if a running node uses another bucket, or protects a path that this one would serve to
/// anyone. Adds a task that responds to later nodes.
pub(super) async fn check(
    url: &BucketUrl,
    authority: &Authority,
    bus: &Bus,
    tasks: &mut JoinSet<()>,
) -> anyhow::Result<()> {
    let (own, name) = (url.to_string(), bus.name());
    if let Some(other) = ask(bus, "store").await {
        ensure!(
            other == own,
            "the cluster `{name}` keeps its documents in {other:?}, not in {own:?}; correct \
             `documents.store`, or choose another `bus.name`"
        );
    }
    let authority = authority.clone();
    let protected = move || {
        let grants = authority.current();
        let patterns = grants.closed().iter();
        patterns.map(|it| format!("{it}\n")).collect::<String>()
    };
    if let Some(other) = ask(bus, "protected").await {
        compare_protected(&protected(), &other)?;
    }
    respond(bus, &["documents", "store"], move || own.clone(), tasks).await?;
    respond(bus, &["documents", "protected"], protected, tasks).await
}

/// Each argument has one pattern per line.
fn compare_protected(own: &str, other: &str) -> anyhow::Result<()> {
    const FIX: &str = "give every node the same `auth.tokens` and `auth.protected` files";
    let is_in = |list: &str, pattern: &str| list.lines().any(|it| it == pattern);
    if let Some(path) = other.lines().find(|it| !is_in(own, it)) {
        bail!("another node protects {path:?}, which this one would serve to anyone; {FIX}");
    }
    if let Some(path) = own.lines().find(|it| !is_in(other, it)) {
        tracing::warn!("another node serves the protected path {path:?} to anyone; {FIX}");
    }
    Ok(())
}

/// The first response, if any node is running.
async fn ask(bus: &Bus, setting: &str) -> Option<String> {
    let subject = bus.subject(&["documents", setting]);
    let response = bus.client().request(subject, "".into()).await.ok()?;
    Some(String::from_utf8_lossy(&response.payload).into_owned())
}

async fn respond(
    bus: &Bus,
    subject: &[&str],
    value: impl Fn() -> String + Send + 'static,
    tasks: &mut JoinSet<()>,
) -> anyhow::Result<()> {
    let (client, subject) = (bus.client().clone(), bus.subject(subject));
    let mut requests = client.subscribe(subject).await?;
    tasks.spawn(async move {
        while let Some(request) = requests.next().await {
            if let Some(reply) = request.reply {
                let _ = client.publish(reply, value().into()).await;
            }
        }
    });
    Ok(())
}
