//! Compares the replicas of a stream, because one with a damaged file hides messages.
//!
//! Suppose that a bit of message 31 of 60 flips on the server `n2`. NATS keeps the stream's last
//! sequence number, reports `n2` as healthy, and never repairs it:
//!
//! ```text
//!                                            first message    message from 31 on
//! n0, n1                                           1                 31
//! n2                                               1                 32
//! n2 after a crash, with one later write           1                 61
//! the same, if 31 begins the stream's file        61                 61
//! ```
//!
//! So neither a hole nor the floor can be taken from one server, even if that is the leader.
//!
//! The checksum of NATS omits the length of a message's headers. If that is damaged, the server
//! returns the message with broken headers and a shifted payload, which counts as lacking it.
//!
//! 1. A [`Survey`] repeats a direct get, which NATS routes to a random replica, until each has
//!    responded. A message trace shows which one did. The best response wins, so a survey errs
//!    towards a message that was purged a moment ago.
//! 2. If the replicas disagree, an [audit](Bus::audit) checks that they still do after a while, and
//!    logs the servers that lack the message.
//! 3. If the leader is among them, it is replaced. A replica that catches up from a damaged leader
//!    deletes its own copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use async_nats::jetstream::stream::{self, Info};
use async_nats::{HeaderMap, Message, StatusCode};
use futures_util::StreamExt;
use mutex::lock;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{info, warn};

use crate::api::{call, open_stream, stream_info};
use crate::connection::{Bus, REQUEST_TIMEOUT, RETRY_DELAY};
use crate::error::Error;
use crate::log::{Stored, check_leader, is_in_contact};
use crate::permissions::INBOXES;
use crate::record::Part;

/// The header that makes each server on a message's path report to a subject.
pub(crate) const TRACE_DESTINATION: &str = "Nats-Trace-Dest";

/// Nearly nine in ten such rounds reach each of three replicas.
const ROUND_REQUESTS: usize = 8;

/// Enough if their servers are unknown: all would come from one replica of three once in 10^15
/// surveys, and of two once in 10^9.
const ANONYMOUS_RESPONSES: usize = 32;

/// Bounds the requests to a paused server, or over a slow link.
const UNANSWERED_MAX: usize = 64;

/// Replicas that differ for less time may only be applying a write or a purge.
const AUDIT_DELAY: Duration = Duration::from_secs(2);

/// Which message of a subject is wanted.
#[derive(Clone, Debug)]
pub(crate) enum Query {
    /// The first at or after `seq`.
    From {
        subject: String,
        seq: u64,
    },
    Last {
        subject: String,
    },
}

impl Query {
    pub(crate) fn to_json(&self) -> Value {
        match self {
            Self::From { subject, seq } => json!({ "seq": seq, "next_by_subj": subject }),
            Self::Last { subject } => json!({ "last_by_subj": subject }),
        }
    }

    /// True if a replica that returns the message `other`, or none, lacks the message `seq`.
    pub(crate) fn prefers(&self, seq: u64, other: Option<u64>) -> bool {
        other.is_none_or(|other| match self {
            Self::From { .. } => seq < other,
            Self::Last { .. } => seq > other,
        })
    }
}

/// The responses of a stream's replicas to one query.
#[derive(Debug, Default)]
struct Survey {
    leader: String,
    /// The leader, and the replicas that it considers up to date.
    current: BTreeSet<String>,
    best: Option<Part>,
    /// By request: the message that was returned, if there was one.
    responses: BTreeMap<usize, Option<u64>>,
    /// By request: the server at which it ended.
    servers: BTreeMap<usize, String>,
}

impl Survey {
    fn of(info: &Info) -> Self {
        let cluster = info.cluster.as_ref();
        let leader = cluster.and_then(|cluster| cluster.leader.clone());
        let peers = cluster.into_iter().flat_map(|cluster| &cluster.replicas);
        let peers = peers.filter(|peer| peer.current && is_in_contact(peer));
        let names = peers.map(|peer| peer.name.clone());
        Self {
            current: names.chain(leader.clone()).collect(),
            leader: leader.unwrap_or_default(),
            ..Self::default()
        }
    }

    /// Takes a message whose subject ends in `response.REQUEST` or `trace.REQUEST`.
    fn receive(&mut self, query: &Query, message: Message) -> Option<()> {
        let (kind, request) = message.subject.rsplit_once('.')?;
        let request = request.parse().ok()?;
        if kind.ends_with(".trace") {
            // A delivery to JetStream is not traced, so only the last server has no egress.
            let trace: Value = serde_json::from_slice(&message.payload).ok()?;
            let events = trace["events"].as_array()?;
            let name = trace["server"]["name"].as_str()?;
            if events.iter().all(|event| event["type"] != "eg") {
                self.servers.insert(request, name.to_owned());
            }
        } else if message.status == Some(StatusCode::NOT_FOUND) {
            self.responses.insert(request, None);
        } else {
            let part = Part::parse(message.headers.as_ref()?, message.payload)?;
            let is_usable = part.numbers.is_some() || matches!(query, Query::Last { .. });
            self.responses
                .insert(request, is_usable.then_some(part.seq));
            if is_usable && query.prefers(part.seq, self.best_seq()) {
                self.best = Some(part);
            }
        }
        Some(())
    }

    fn best_seq(&self) -> Option<u64> {
        self.best.as_ref().map(|part| part.seq)
    }

    /// The latest response of each server that is known.
    fn by_server(&self) -> BTreeMap<&str, Option<u64>> {
        let servers = self.servers.iter();
        let responses = servers
            .filter_map(|(request, server)| Some((server.as_str(), *self.responses.get(request)?)));
        responses.collect()
    }

    fn is_complete(&self, replicas: usize) -> bool {
        if self.servers.is_empty() {
            return self.responses.len() >= ANONYMOUS_RESPONSES;
        }
        let responded = self.by_server();
        let has_responded = |server: &String| responded.contains_key(server.as_str());
        responded.len() > replicas / 2 && self.current.iter().all(has_responded)
    }

    /// The current servers that have the best message, and those that lack it.
    fn split(&self) -> (BTreeSet<&str>, BTreeSet<&str>) {
        let responses = self.by_server();
        let servers = responses.keys().copied();
        let current = servers.filter(|server| self.current.contains(*server));
        current.partition(|server| responses[server] == self.best_seq())
    }
}

/// The state of a node's audits.
#[derive(Debug, Default)]
pub(crate) struct Audits {
    /// The streams that are being audited.
    running: Mutex<BTreeSet<String>>,
    /// The streams and servers whose damage has been logged.
    reported: Mutex<BTreeSet<(String, String)>>,
}

impl Bus {
    /// The best response of any replica, if that is better than the message `known`. A stream
    /// with one replica is not asked.
    pub(crate) async fn search_replicas(
        &self,
        stream: &str,
        query: &Query,
        known: Option<u64>,
    ) -> Result<Option<Part>, Error> {
        if self.is_single_server() {
            return Ok(None);
        }
        let found = self.survey(stream, query).await?.best;
        let found = found.filter(|part| query.prefers(part.seq, known));
        if found.is_some() {
            self.audit(stream, query.clone());
        }
        Ok(found)
    }

    /// The last message of `subject` in the stream `config`, which is created if necessary. Fails
    /// while the leader lacks that message, since it would misjudge a conditional write.
    pub(crate) async fn last_message(
        &self,
        config: &stream::Config,
        subject: &str,
    ) -> Result<Option<Stored>, Error> {
        let stream = &config.name;
        let mut config = config.clone();
        config.allow_direct = true;
        let opened = open_stream(self.jetstream(), &config).await?;
        let mut info = opened.map_err(|error| Error::of_stream(&config, error))?;
        if !info.config.allow_direct && info.config.num_replicas > 1 {
            // An earlier release created it. If this fails, only the leader is asked.
            info.config.allow_direct = true;
            let update = format!("STREAM.UPDATE.{stream}");
            let _ = call::<Info>(self.jetstream(), update, &info.config).await;
        }
        let query = Query::Last {
            subject: subject.to_owned(),
        };
        // The leader is asked last, so that a concurrent write does not make it look damaged.
        let found = self.survey(stream, &query).await?.best_seq();
        let stored = Stored::get(self, stream, &query.to_json()).await?;
        let known = stored.as_ref().map(|message| message.seq);
        if let Some(seq) = found.filter(|seq| query.prefers(*seq, known)) {
            self.audit(stream, query);
            return Err(Error::Unavailable(format!(
                "the leader of the stream {stream} lacks message {seq}, which a replica has"
            )));
        }
        Ok(stored)
    }

    fn is_single_server(&self) -> bool {
        self.replicas() == 1 && self.client().server_info().cluster.is_none()
    }

    /// Asks every replica that is up. The result is empty if there is nothing to compare, or if
    /// NATS does not permit direct gets.
    async fn survey(&self, stream: &str, query: &Query) -> Result<Survey, Error> {
        let info = stream_info(self.jetstream(), stream).await??;
        check_leader(&info)?;
        let replicas = info.config.num_replicas;
        let mut survey = Survey::of(&info);
        if replicas == 1 || !info.config.allow_direct || info.state.last_sequence == 0 {
            return Ok(survey);
        }
        let subject = format!("$JS.API.DIRECT.GET.{stream}");
        let inbox = self.client().new_inbox();
        let subscribed = self.client().subscribe(format!("{inbox}.*.*")).await;
        let mut messages = subscribed.map_err(Error::unavailable)?;
        // A server that has just started serves direct gets within 2 s.
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let mut sent = 0;
        while Instant::now() < deadline {
            if self.jetstream().denials.forbids_publishing(&subject) {
                return Ok(survey);
            }
            if sent - survey.responses.len() < UNANSWERED_MAX {
                self.send_round(&subject, query, &inbox, sent).await?;
                sent += ROUND_REQUESTS;
            }
            let round_end = Instant::now() + RETRY_DELAY;
            while let Ok(Some(message)) = timeout_at(round_end, messages.next()).await {
                survey.receive(query, message);
                if survey.is_complete(replicas) {
                    return Ok(survey);
                }
                if survey.responses.len() == sent && sent < ANONYMOUS_RESPONSES {
                    break;
                }
            }
        }
        // Over a slow link, the leader's copies may be all that has arrived.
        match survey.by_server().len() > replicas / 2
            || survey.responses.len() >= ANONYMOUS_RESPONSES
        {
            true => Ok(survey),
            false => Err(Error::unavailable("the stream's replicas do not respond")),
        }
    }

    /// Sends requests that are numbered from `first`.
    async fn send_round(
        &self,
        subject: &str,
        query: &Query,
        inbox: &str,
        first: usize,
    ) -> Result<(), Error> {
        // NATS drops a request whose trace the user may not publish.
        let is_traced = !self.jetstream().denials.forbids_publishing(INBOXES);
        for request in first..first + ROUND_REQUESTS {
            let mut headers = HeaderMap::new();
            if is_traced {
                headers.insert(TRACE_DESTINATION, format!("{inbox}.trace.{request}"));
            }
            let reply = format!("{inbox}.response.{request}");
            let body = query.to_json().to_string().into();
            let client = self.client();
            let sent =
                client.publish_with_reply_and_headers(subject.to_owned(), reply, headers, body);
            sent.await.map_err(Error::unavailable)?;
        }
        Ok(())
    }

    /// Finds out in the background which servers lack a message that `query` finds on others.
    pub(crate) fn audit(&self, stream: &str, query: Query) {
        if self.is_single_server() || !lock(&self.0.audits.running).insert(stream.to_owned()) {
            return;
        }
        let bus = self.clone();
        let stream = stream.to_owned();
        tokio::spawn(async move {
            // After a failure, the next read of the message starts another audit.
            let audit = bus.run_audit(&stream, &query);
            let _ = bus.0.closing.run_until_cancelled(audit).await;
            lock(&bus.0.audits.running).remove(&stream);
        });
    }

    async fn run_audit(&self, stream: &str, query: &Query) -> Result<(), Error> {
        let first = self.survey(stream, query).await?;
        let (_, suspects) = first.split();
        let Some(seq) = first.best_seq().filter(|_| !suspects.is_empty()) else {
            return Ok(());
        };
        sleep(AUDIT_DELAY).await;
        let second = self.survey(stream, query).await?;
        let (sound, lacking) = second.split();
        let Some(successor) = sound.first().filter(|_| second.best_seq() == Some(seq)) else {
            return Ok(());
        };
        let damaged = &lacking & &suspects;
        for &server in &damaged {
            if lock(&self.0.audits.reported).insert((stream.to_owned(), server.to_owned())) {
                warn!(
                    server,
                    stream,
                    seq,
                    "a NATS server lacks a message that another has; replace its data \
                     (docs/operations/cluster.md#a-damaged-nats-server)"
                );
            }
        }
        if damaged.contains(second.leader.as_str()) {
            let subject = format!("STREAM.LEADER.STEPDOWN.{stream}");
            let request = json!({ "placement": { "preferred": successor } });
            call::<Value>(self.jetstream(), subject, &request).await??;
            info!(stream, successor, "replaced a damaged stream leader");
        }
        Ok(())
    }
}
