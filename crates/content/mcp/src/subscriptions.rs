//! The subscriptions of one session or `subscriptions/listen` request.
//!
//! A notification only asks the client to read again, so a topic needs one flag and no queue. A
//! task per topic sets the flag, and the stream clears it. A slow or disconnected client therefore
//! costs no memory and loses nothing.
//!
//! MCP has no message for a gap or for the end of one subscription. A gap announces every topic. A
//! watch that fails announces its topic, so that the next read returns the error. It is then opened
//! again as soon as possible, and announces the topic once more.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use mutex::lock;
use source::{Code, Fault};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::api::Api;
use crate::limits::SUBSCRIPTIONS_MAX;
use crate::metrics::Counted;
use crate::uri::Resource;
use crate::watch::{Event, Subject, Watch};

/// Hosts fetch the whole resource list after each change, which is too costly during an import.
const LIST_INTERVAL: Duration = Duration::from_secs(1);

/// What a notification is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    /// The URI, as the client spelled it.
    Resource(String),
    ResourceList,
    ToolList,
}

/// Why a topic is announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Change,
    Gap,
}

/// Dropping it ends the watches.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    topics: Mutex<BTreeMap<Topic, Entry>>,
    has_pending: Notify,
}

#[derive(Debug)]
struct Entry {
    pending: Option<Cause>,
    _task: AbortOnDropHandle<()>,
}

impl Subscriptions {
    /// Subscribes to `uri`. Every later change is announced. Cancel-safe.
    pub(crate) async fn add_resource(self: &Arc<Self>, api: &Api, uri: &str) -> Result<(), Fault> {
        let (server, topic) = (&api.server, Topic::Resource(uri.to_owned()));
        if lock(&self.topics).contains_key(&topic) {
            return Ok(());
        }
        let refuse = |detail: String| {
            server.metrics.refusals.inc();
            Fault::detailed(Code::SubscriptionLimit, detail)
        };
        let subject = Subject::Resource(Resource::parse(uri)?);
        let permit = server.subscriptions.try_acquire(api.principal.account());
        let permit = permit.ok_or_else(|| refuse(format!("{SUBSCRIPTIONS_MAX} per server")))?;
        let watch = Watch::open(api, &subject).await?;
        let task = self.follow(api.clone(), topic.clone(), subject, Ok(watch));
        let (mut topics, max) = (
            lock(&self.topics),
            server.context.limits.streams.watches_per_socket,
        );
        if topics.range(..Topic::ResourceList).count() >= max {
            let detail = format!("{max} resources per client (`limits.web.watches_per_socket`)");
            return Err(refuse(detail));
        }
        let counted = Counted::new(&server.metrics.subscriptions);
        topics.entry(topic).or_insert_with(|| {
            Entry::spawn(async move {
                let _held = (permit, counted);
                task.await;
            })
        });
        Ok(())
    }

    /// Subscribes to the list of resources, even if the caller cannot read any yet.
    pub(crate) async fn add_resource_list(self: &Arc<Self>, api: &Api) {
        let watch = Watch::open(api, &Subject::Paths).await;
        let task = self.follow(api.clone(), Topic::ResourceList, Subject::Paths, watch);
        lock(&self.topics).insert(Topic::ResourceList, Entry::spawn(task));
    }

    /// Subscribes to the list of tools, whose parameters follow the database's schema.
    pub(crate) fn add_tool_list(self: &Arc<Self>, api: &Api) {
        let Some(rows) = api.server.rows.clone() else {
            return;
        };
        let (this, mut replanned) = (Arc::downgrade(self), rows.replanned());
        let task = async move {
            loop {
                replanned.await;
                replanned = rows.replanned();
                announce(&this, Some(&Topic::ToolList));
            }
        };
        lock(&self.topics).insert(Topic::ToolList, Entry::spawn(task));
    }

    pub(crate) fn remove(&self, uri: String) {
        lock(&self.topics).remove(&Topic::Resource(uri));
    }

    pub(crate) fn has_resources(&self) -> bool {
        let topics = lock(&self.topics);
        topics.range(..Topic::ResourceList).next().is_some()
    }

    /// Marks `topic` as changed, or without one reports a gap on every topic.
    pub(crate) fn announce(&self, topic: Option<&Topic>) {
        let cause = topic.map_or(Cause::Gap, |_| Cause::Change);
        let mut topics = lock(&self.topics);
        let entries = topics.iter_mut();
        let entries = entries.filter(|(own, _)| topic.is_none_or(|it| it == *own));
        entries.for_each(|(_, entry)| entry.pending = entry.pending.max(Some(cause)));
        self.has_pending.notify_one();
    }

    /// Waits for announced topics, and takes them. Cancel-safe.
    pub(crate) async fn take_pending(&self) -> Vec<(Topic, Cause)> {
        let take = |(topic, entry): (&Topic, &mut Entry)| {
            entry.pending.take().map(|cause| (topic.clone(), cause))
        };
        loop {
            let pending: Vec<_> = lock(&self.topics).iter_mut().filter_map(take).collect();
            if !pending.is_empty() {
                return pending;
            }
            self.has_pending.notified().await;
        }
    }

    fn follow(
        self: &Arc<Self>,
        api: Api,
        topic: Topic,
        subject: Subject,
        mut opened: Result<Watch, Fault>,
    ) -> impl Future<Output = ()> + use<> {
        let this = Arc::downgrade(self);
        async move {
            loop {
                let mut watch = match opened {
                    Ok(watch) => watch,
                    Err(fault) => {
                        let watch = reopen(&api, &subject, fault).await;
                        announce(&this, Some(&topic));
                        watch
                    }
                };
                opened = Err(pass_on(&api, &mut watch, &this, &topic).await);
                announce(&this, Some(&topic));
            }
        }
    }
}

impl Entry {
    /// The caller holds the lock, so the task cannot announce its topic before the entry exists.
    fn spawn(task: impl Future<Output = ()> + Send + 'static) -> Self {
        Self {
            pending: None,
            _task: AbortOnDropHandle::new(tokio::spawn(task)),
        }
    }
}

/// Announces the events of `watch` until it fails.
async fn pass_on(api: &Api, watch: &mut Watch, to: &Weak<Subscriptions>, topic: &Topic) -> Fault {
    loop {
        match watch.next(api).await {
            Ok(Event::Changed) => announce(to, Some(topic)),
            Ok(Event::Gap) => {
                api.server.metrics.gaps.inc();
                announce(to, None);
            }
            Err(fault) => return fault,
        }
        if *topic == Topic::ResourceList {
            sleep(LIST_INTERVAL).await;
        }
    }
}

async fn reopen(api: &Api, subject: &Subject, mut fault: Fault) -> Watch {
    let context = &api.server.context;
    let mut signal = context.signal.subscribe();
    loop {
        let delay = match fault.is_temporary() {
            true => context.reconnect_delay(),
            false => context.limits.streams.heartbeat,
        };
        let _ = timeout(delay, signal.changed()).await;
        match Watch::open(api, subject).await {
            Ok(watch) => return watch,
            Err(again) => fault = again,
        }
    }
}

fn announce(subscriptions: &Weak<Subscriptions>, topic: Option<&Topic>) {
    if let Some(subscriptions) = subscriptions.upgrade() {
        subscriptions.announce(topic);
    }
}
