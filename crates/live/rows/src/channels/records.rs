//! Channels that carry records, or whose [policy](super::policy) queries the database.
//!
//! While a topic has members, one live result per entity follows its rows, and a task publishes
//! their patches on the topic. It begins with all records, for members that resume from earlier.
//!
//! In a cluster each node does this for its own members. A cursor then does not say which patches a
//! member has received, so one that resumes begins with all records.

use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use auth::Claims;
use channels::{ChannelSource, Refusal, Right, Topic};
use feed::Outlet;
use matcher::{OutputGuard, OutputReader};
use mutex::lock;
use quota::Account;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use source::{
    Access, Batch, BoxFuture, Client, Code, Decision, Fault, Opened, Principal, Publication,
    Published, ReadStatus, Reader, Recheck, Replacement, ShareKey, Since, Snapshot, Source,
    SourceStatus, SubscribeOptions, Subscription,
};
use tokio::time::interval;
use wire::{Cursor, GapReason};

use super::barrier::Barrier;
use super::policy::{self, Evaluator, Permissions};
use crate::fault;
use crate::record::KeyedRow;
use crate::service::Rows;

/// The source of `channel:` scopes on a server with a database.
#[derive(Clone, Debug)]
pub struct RecordChannels {
    rows: Rows,
    channels: ChannelSource,
    barrier: Arc<Barrier>,
    forwarders: Arc<Mutex<HashMap<ForwarderKey, Arc<Forwarder>>>>,
}

/// A topic's scope, and the ID of its declaration.
type ForwarderKey = (String, u64);

fn key(topic: &Topic) -> ForwarderKey {
    (topic.as_str().to_owned(), topic.declaration().id())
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
    outputs: Vec<OutputGuard>,
    failure: OnceLock<Code>,
}

impl RecordChannels {
    /// Adds records to the channels that declare them.
    pub fn new(rows: Rows, channels: ChannelSource) -> Self {
        let core = Arc::downgrade(&rows.0);
        let barrier = Barrier::new(core.clone());
        channels.hub.set_policy_queries(Evaluator {
            core,
            barrier: barrier.clone(),
        });
        Self {
            rows,
            channels,
            barrier,
            forwarders: Arc::default(),
        }
    }

    /// Reads the records of a topic, for a caller who may join it.
    pub async fn read(&self, topic: &Topic, caller: &Principal) -> Result<TopicRecords, Fault> {
        #[derive(Deserialize)]
        struct Reset {
            r#type: String,
            version: u64,
            adopt: Vec<KeyedRow>,
        }
        let mut all = TopicRecords::default();
        for output in self.outputs(topic, &caller.account()).await? {
            let reset: Reset =
                serde_json::from_slice(&output.snapshot()).map_err(|_| Code::Internal)?;
            all.versions.insert(reset.r#type.clone(), reset.version);
            all.records.insert(reset.r#type, reset.adopt);
        }
        // The records may include a commit that has revoked the caller's permission.
        if topic.has_policy_query(Right::Join) {
            let acquired = policy::acquire(&self.rows.0, Right::Join, topic, &caller.claims)?;
            policy::require(&self.rows.0, acquired).await?;
        }
        Ok(all)
    }

    fn has_records(&self, topic: &Topic) -> bool {
        !self.entities(topic.declaration().name()).is_empty()
    }

    /// A snapshot can include a commit that the matcher has yet to apply to a policy.
    fn wait_for_commit(&self) {
        self.rows.0.matcher(|_| ());
    }

    fn entities(&self, channel: &str) -> Vec<String> {
        let config = self.rows.0.config.borrow();
        config
            .channels
            .get(channel)
            .map(|it| it.records.clone())
            .unwrap_or_default()
    }

    async fn outputs(&self, topic: &Topic, caller: &Account) -> Result<Vec<OutputGuard>, Fault> {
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
            let acquired = self.rows.0.acquire(query, bound, caller)?;
            outputs.push(self.rows.0.current(acquired).await?);
        }
        // A reload replaces the queries first, and the old policy must not admit to the new ones.
        if !topic.declaration().is_current() {
            return Err(Refusal::Undecided.into());
        }
        Ok(outputs)
    }

    async fn forwarder(&self, topic: Topic, caller: &Account) -> Result<Arc<Forwarder>, Fault> {
        let outputs = self.outputs(&topic, caller).await?;
        let mut forwarders = lock(&self.forwarders);
        let forwarder = forwarders.entry(key(&topic)).or_insert_with(|| {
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
                let removed = lock(&self.forwarders).remove(&key(&topic));
                return removed.iter().for_each(|it| _ = it.failure.set(code));
            }
            tokio::select! {
                _ = std::future::poll_fn(|cx| outlet.poll_ready(cx)) => {}
                _ = checks.tick() => {
                    let mut forwarders = lock(&self.forwarders);
                    let is_unused = Arc::strong_count(&forwarders[&key(&topic)]) == 1;
                    if std::mem::replace(&mut was_unused, is_unused) && is_unused {
                        forwarders.remove(&key(&topic));
                        return;
                    }
                }
            }
        }
    }

    fn send(&self, topic: &Topic, frame: &[u8]) {
        if topic.has_policy_query(Right::Join) {
            self.wait_for_commit();
        }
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
        let hub = &self.channels.hub;
        let declarations = hub.declarations();
        let decision = self.channels.authorize(scopes, options, client, access)?;
        let mut topics = Vec::new();
        // An observer bypasses the policy, so it receives no records.
        for (index, scope) in scopes.iter().enumerate().filter(|_| !options.observe) {
            let topic = hub.topic(&scope.strip_prefix("channel:").unwrap_or(scope).parse()?)?;
            if topic.has_policy_query(Right::Join) || self.has_records(&topic) {
                topics.push((index, topic));
            }
        }
        // After a reload, `decision` could have other policies than `topics`.
        if !Arc::ptr_eq(&declarations, &hub.declarations()) {
            return Err(Refusal::Undecided.into());
        }
        if topics.is_empty() {
            return Ok(decision);
        }
        let scope_count = scopes.len();
        let this = self.clone();
        let claims = client.principal.claims.clone();
        let caller = client.principal.account();
        Ok(Box::pin(async move {
            let inner = decision.await?;
            let permissions = Permissions::new(&this.rows.0, &this.barrier, &topics, &claims)?;
            let mut forwarders = Vec::new();
            for (index, topic) in &topics {
                if this.has_records(topic) {
                    forwarders.push((*index, this.forwarder(topic.clone(), &caller).await?));
                }
            }
            Ok(Arc::new(Membership {
                source: this,
                inner,
                topics,
                permissions,
                forwarders,
                scope_count,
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
    ) -> Decision<Published> {
        self.channels.publish(event, client, access)
    }

    fn accepts_unverified(&self) -> bool {
        self.channels.accepts_unverified()
    }
}

#[derive(Clone, Debug)]
struct Membership {
    source: RecordChannels,
    inner: Arc<dyn Subscription>,
    scope_count: usize,
    /// The topics that use the database, each with the index of its scope.
    topics: Vec<(usize, Topic)>,
    permissions: Permissions,
    /// Each with the index of its scope.
    forwarders: Vec<(usize, Arc<Forwarder>)>,
}

impl Membership {
    /// All records, unless they may include a commit that has revoked the permission.
    fn snapshots(&self, cursor: &Cursor) -> Option<Vec<Snapshot>> {
        let cursor = format!(r#"{{"cursor":"{cursor}","#);
        let mut snapshots = Vec::new();
        for (scope, forwarder) in &self.forwarders {
            snapshots.extend(forwarder.outputs.iter().map(|output| Snapshot {
                kind: "records",
                data: [cursor.as_bytes(), &output.snapshot()[1..]].concat().into(),
                scope: *scope,
            }));
        }
        self.source.wait_for_commit();
        (self.permissions.check() == Ok(true)).then_some(snapshots)
    }
}

impl Subscription for Membership {
    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        let (reader, mut start) = self.inner.open(since, outlet);
        if !self.forwarders.is_empty() {
            if start.is_resumed && self.source.channels.hub.is_clustered() {
                match self.snapshots(&start.cursor) {
                    Some(snapshots) => start.snapshots.extend(snapshots),
                    None => start.is_resumed = false,
                }
            }
            if !start.is_resumed {
                start.gap.get_or_insert(GapReason::TooOld);
            }
        }
        (self.permissions.guard(reader, outlet), start)
    }

    fn reauthorize(&self, access: &Access) -> Recheck {
        let failure = self
            .forwarders
            .iter()
            .find_map(|(_, forwarder)| forwarder.failure.get().copied());
        match self.permissions.check().err().or(failure) {
            Some(code) => Recheck::End(code),
            None => self.inner.reauthorize(access),
        }
    }

    fn change_principal(&self, principal: &Principal, access: &Access) -> Replacement {
        let inner = self.inner.change_principal(principal, access)?;
        let RecordChannels { rows, barrier, .. } = &self.source;
        let next = Self {
            permissions: Permissions::new(&rows.0, barrier, &self.topics, &principal.claims)?,
            inner: inner.clone().unwrap_or_else(|| self.inner.clone()),
            ..self.clone()
        };
        let is_replaced = inner.is_some() || next.share_key() != self.share_key();
        Ok(is_replaced.then(|| Arc::new(next) as _))
    }

    fn share_key(&self) -> ShareKey {
        self.permissions.share_key(self.inner.share_key())
    }

    fn open_shared(&self, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        self.permissions
            .guard(self.inner.open_shared(outlet), outlet)
    }

    fn resume(&self, after: &Cursor, outlet: &Arc<Outlet>) -> Opened {
        self.resume_after_prefetch(after, None, outlet)
    }

    fn resume_after_prefetch(
        &self,
        after: &Cursor,
        prefetched: Option<&dyn Any>,
        outlet: &Arc<Outlet>,
    ) -> Opened {
        let (reader, start) = self.inner.resume_after_prefetch(after, prefetched, outlet);
        (self.permissions.guard(reader, outlet), start)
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
        let mut ended = self.inner.ended_scopes();
        if ended.is_empty() && self.scope_count > 1 {
            ended.extend(
                self.permissions
                    .denied()
                    .map(|scope| (scope, Code::NotPermitted)),
            );
        }
        ended
    }

    fn has_lease(&self) -> bool {
        self.inner.has_lease()
    }

    fn renew_lease(&self) {
        self.inner.renew_lease();
    }
}
