//! Channels that carry records.
//!
//! While a topic has members, one live result per entity follows its rows, and a task publishes
//! their patches on the topic. It begins with all records, for members that resume from earlier.
//!
//! In a cluster each node does this for its own members. A cursor then does not say which patches a
//! member has received, so one that resumes begins with all records.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use auth::Claims;
use channels::{ChannelSource, Topic};
use feed::Outlet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use source::{
    Access, Batch, BoxFuture, Client, Code, Decision, Fault, Opened, Principal, Publication,
    ReadStatus, Reader, Recheck, Replacement, ShareKey, Since, Snapshot, Source, SourceStatus,
    SubscribeOptions, Subscription,
};
use tokio::time::interval;
use wire::{Cursor, GapReason, Scope};

use crate::mutation::KeyedRow;
use crate::results::output::{Output, OutputReader};
use crate::scheduling::Caller;
use crate::service::Rows;
use crate::{fault, lock};

/// The source of `channel:` scopes on a server with a database.
#[derive(Clone, Debug)]
pub struct RecordChannels {
    rows: Rows,
    channels: ChannelSource,
    forwarders: Arc<Mutex<HashMap<String, Arc<Forwarder>>>>,
}

/// All records of one topic.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct TopicRecords {
    /// The records, by entity.
    records: BTreeMap<String, Vec<KeyedRow>>,
    /// For each entity, the `version` up to which `records` frames are included.
    versions: BTreeMap<String, u64>,
}

#[derive(Debug)]
struct Forwarder {
    outputs: Vec<Arc<Output>>,
    failure: OnceLock<Code>,
}

impl RecordChannels {
    /// Adds records to the channels that declare them, and starts to recover the events of
    /// interrupted mutations. Needs a tokio runtime.
    pub fn new(rows: Rows, channels: ChannelSource) -> Self {
        if rows
            .0
            .config
            .borrow()
            .mutations
            .values()
            .any(|spec| !spec.publish.is_empty())
        {
            tokio::spawn(crate::outbox::run(
                Arc::downgrade(&rows.0),
                channels.clone(),
            ));
        }
        Self {
            rows,
            channels,
            forwarders: Arc::default(),
        }
    }

    /// Reads the records of a topic, for a caller who may join it.
    pub async fn read(&self, topic: &Topic) -> Result<TopicRecords, Fault> {
        #[derive(Deserialize)]
        struct Reset {
            r#type: String,
            version: u64,
            adopt: Vec<KeyedRow>,
        }
        let mut all = TopicRecords::default();
        for output in self.outputs(topic).await? {
            let reset: Reset =
                serde_json::from_slice(&output.snapshot()).map_err(|_| Code::Internal)?;
            all.versions.insert(reset.r#type.clone(), reset.version);
            all.records.insert(reset.r#type, reset.adopt);
        }
        Ok(all)
    }

    fn entities(&self, channel: &str) -> Vec<String> {
        let config = self.rows.0.config.borrow();
        config
            .channels
            .get(channel)
            .map(|it| it.records.clone())
            .unwrap_or_default()
    }

    async fn outputs(&self, topic: &Topic) -> Result<Vec<Arc<Output>>, Fault> {
        let (channel, stream) = (topic.declaration().name(), self.rows.0.stream()?);
        let mut outputs = Vec::new();
        for entity in self.entities(channel) {
            let query = stream
                .schema
                .queries
                .get(&format!("{channel}/{entity}"))
                .ok_or_else(|| match stream.schema.locked {
                    0 => Code::QueryFailed.into(),
                    _ => fault::unavailable(),
                })?;
            let bound = query
                .plan
                .inputs
                .bind(&Claims::anonymous(), topic.params())
                .map_err(fault::unbound)?;
            let acquired = self.rows.0.acquire(query, bound, Caller::default())?;
            outputs.push(self.rows.current(acquired).await?);
        }
        Ok(outputs)
    }

    async fn forwarder(&self, topic: Topic) -> Result<Arc<Forwarder>, Fault> {
        let outputs = self.outputs(&topic).await?;
        let mut forwarders = lock(&self.forwarders);
        let forwarder = forwarders
            .entry(topic.as_str().to_owned())
            .or_insert_with(|| {
                let outlet = Outlet::new();
                let readers = outputs.iter().map(|it| it.open_shared(&outlet)).collect();
                outputs
                    .iter()
                    .for_each(|it| self.send(&topic, &it.snapshot()));
                tokio::spawn(self.clone().forward(topic, readers, outlet));
                let failure = OnceLock::new();
                Arc::new(Forwarder { outputs, failure })
            });
        Ok(forwarder.clone())
    }

    async fn forward(self, topic: Topic, readers: Vec<OutputReader>, outlet: Arc<Outlet>) {
        let (mut checks, mut was_unused) = (
            interval(self.rows.0.limits.linger.max(Duration::from_secs(1))),
            false,
        );
        loop {
            if let Err(code) = readers.iter().try_for_each(|it| self.drain(it, &topic)) {
                let removed = lock(&self.forwarders).remove(topic.as_str());
                return removed.iter().for_each(|it| _ = it.failure.set(code));
            }
            tokio::select! {
                _ = std::future::poll_fn(|cx| outlet.poll_ready(cx)) => {}
                _ = checks.tick() => {
                    let mut forwarders = lock(&self.forwarders);
                    let is_unused = Arc::strong_count(&forwarders[topic.as_str()]) == 1;
                    if std::mem::replace(&mut was_unused, is_unused) && is_unused {
                        forwarders.remove(topic.as_str());
                        return;
                    }
                }
            }
        }
    }

    fn send(&self, topic: &Topic, frame: &[u8]) {
        self.channels
            .hub
            .publish_records(topic, &String::from_utf8_lossy(frame));
    }

    fn drain(&self, reader: &OutputReader, topic: &Topic) -> Result<(), Code> {
        loop {
            let mut batch = Batch::default();
            let status = reader.next(&mut batch);
            batch.iter().for_each(|it| self.send(topic, &it.data));
            match status {
                ReadStatus::Idle => return Ok(()),
                ReadStatus::Denied(code) => return Err(code),
                // After a gap, the next frame has all records.
                _ => {}
            }
        }
    }
}

impl Source for RecordChannels {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        self.channels.canonical(scope)
    }

    fn authorize(
        &self,
        scopes: &[&str],
        options: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>> {
        let decision = self.channels.authorize(scopes, options, client, access)?;
        let mut topics = Vec::new();
        // An observer bypasses the policy, so it receives no records.
        for (index, scope) in scopes.iter().enumerate().filter(|_| !options.observe) {
            if let Ok(Scope::Channel(it)) = scope.parse()
                && !self.entities(it.name()).is_empty()
            {
                topics.push((index, self.channels.hub.topic(&it)?));
            }
        }
        if topics.is_empty() {
            return Ok(decision);
        }
        let this = self.clone();
        Ok(Box::pin(async move {
            let (inner, mut forwarders) = (decision.await?, Vec::new());
            for (index, topic) in topics {
                forwarders.push((index, this.forwarder(topic).await?));
            }
            Ok(Arc::new(Membership {
                inner,
                forwarders,
                is_clustered: this.channels.hub.is_clustered(),
            }) as _)
        }))
    }

    fn status(&self) -> SourceStatus {
        self.channels.status()
    }

    fn publish(
        &self,
        event: Publication<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Option<Cursor>> {
        self.channels.publish(event, client, access)
    }

    fn accepts_unverified(&self) -> bool {
        self.channels.accepts_unverified()
    }
}

#[derive(Debug)]
struct Membership {
    inner: Arc<dyn Subscription>,
    /// Each with the index of its scope.
    forwarders: Vec<(usize, Arc<Forwarder>)>,
    is_clustered: bool,
}

impl Subscription for Membership {
    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        let (reader, mut start) = self.inner.open(since, outlet);
        if !start.is_resumed {
            start.gap.get_or_insert(GapReason::TooOld);
        } else if self.is_clustered {
            let cursor = format!(r#"{{"cursor":"{}","#, start.cursor);
            for (scope, forwarder) in &self.forwarders {
                let snapshots = forwarder.outputs.iter().map(|output| Snapshot {
                    kind: "records",
                    data: [cursor.as_bytes(), &output.snapshot()[1..]].concat().into(),
                    scope: *scope,
                });
                start.snapshots.extend(snapshots);
            }
        }
        (reader, start)
    }

    fn reauthorize(&self, access: &Access) -> Recheck {
        match self.forwarders.iter().find_map(|(_, it)| it.failure.get()) {
            Some(code) => Recheck::End(*code),
            None => self.inner.reauthorize(access),
        }
    }

    fn change_principal(&self, principal: &Principal, access: &Access) -> Replacement {
        let (inner, forwarders) = (
            self.inner.change_principal(principal, access)?,
            self.forwarders.clone(),
        );
        Ok(inner.map(|inner| {
            Arc::new(Self {
                inner,
                forwarders,
                is_clustered: self.is_clustered,
            }) as _
        }))
    }

    fn share_key(&self) -> ShareKey {
        self.inner.share_key()
    }

    fn open_shared(&self, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        self.inner.open_shared(outlet)
    }

    fn resume(&self, after: &Cursor, outlet: &Arc<Outlet>) -> Opened {
        self.inner.resume(after, outlet)
    }

    fn revalidate(&self) -> Option<BoxFuture<()>> {
        self.inner.revalidate()
    }

    fn catch_up_url(&self, scope: usize) -> Option<String> {
        self.inner.catch_up_url(scope)
    }

    fn skips(&self, batch: &Batch) -> bool {
        self.inner.skips(batch)
    }

    fn ended_scopes(&self) -> Vec<(usize, Code)> {
        self.inner.ended_scopes()
    }

    fn has_lease(&self) -> bool {
        self.inner.has_lease()
    }

    fn renew_lease(&self) {
        self.inner.renew_lease();
    }
}
