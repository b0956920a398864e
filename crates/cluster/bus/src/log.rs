//! One JetStream stream as an ordered log of records.
//!
//! The stream's subject ends in a token that is chosen when it is created. A node that has not yet
//! noticed a recreated stream therefore cannot write to it, and cannot mistake its messages.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_nats::Request;
use async_nats::header::{self, HeaderMap};
use async_nats::jetstream::ErrorCode;
use async_nats::jetstream::publish::PublishAck;
use async_nats::jetstream::response::Response;
use async_nats::jetstream::stream::{self, DiscardPolicy, Info, PeerInfo, Republish, StorageType};
use base64::prelude::{BASE64_STANDARD, Engine};
use broker::{OUTAGE_GRACE, Outage};
use bytes::Bytes;
use futures_util::TryStreamExt;
use jiff::Timestamp;
use mutex::lock;
use serde_json::Value;
use tokio::time::{Instant, sleep};
use wire::{Cursor, Epoch, Seq};

use crate::api::{ApiResult, call, open_stream};
use crate::connection::{Bus, RETRY_DELAY, patiently};
use crate::error::{AppendError, Error};
use crate::random_id;
use crate::record::{self, PART, Part};

/// The version of the subjects and headers. The payloads have versions of their own.
const FORMAT: &str = "1";
const FORMAT_KEY: &str = "tidings.format";
const EPOCH_KEY: &str = "tidings.epoch";
const EPOCH_START_KEY: &str = "tidings.epoch-start";
/// The last epoch that an operator started, and so accepted the loss of what preceded it.
const ACCEPTED_EPOCH_KEY: &str = "tidings.accepted-epoch";

/// NATS's default limit for an atomic batch.
const PARTS_MAX: usize = 1000;

/// The part of `max_payload` that is left for headers.
const HEADER_BYTES: usize = 1024;

/// How long an append is retried. It outlasts a leader election.
const APPEND_TIMEOUT: Duration = OUTAGE_GRACE;

/// NATS's shortest election timeout. A leader that has not heard from a majority for this long may
/// have a successor, but keeps responding for up to 20 s.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(4);

/// The size of a log that keeps all its records, if the account requires one and none is set.
const SHARD_BYTES_DEFAULT: u64 = 256 << 20;

/// No stream ends here, so NATS stores no message that expects it.
pub(crate) const IMPOSSIBLE_SEQUENCE: u64 = 1 << 59;

/// The name and limits of a log. The limits apply when its stream is created.
#[derive(Clone, Debug, Default)]
pub struct LogConfig {
    /// Letters, digits and hyphens, unique within the cluster.
    pub name: String,
    /// The oldest records are dropped beyond this size.
    pub bytes_max: Option<u64>,
    /// For a log without `bytes_max` that stays small: replaces the size that
    /// [`Config::shard_bytes`](crate::Config::shard_bytes) or its default would give it.
    pub bytes_expected: Option<u64>,
    /// Records are dropped at this age.
    pub age_max: Option<Duration>,
    /// Keeps the log in the memory of the NATS servers. If all restart, a new epoch begins.
    pub in_memory: bool,
}

/// The extent of a log, as its leader reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The cursor of the last record, or sequence number 0 if there never was one.
    pub cursor: Cursor,
    /// The leader has no message up to this sequence number. If it is damaged, a replica may.
    pub floor: Seq,
    /// The size of the stored messages.
    pub bytes: u64,
    /// True if any message has been dropped, purged or deleted.
    pub has_holes: bool,
    /// True if [`Bus::start_epochs`] started the epoch.
    pub is_accepted: bool,
    /// Messages up to this sequence number were stored before the epoch began.
    pub(crate) epoch_start: Seq,
    /// The subject that the stream stores.
    pub(crate) subject: String,
}

/// An ordered log that any node can append to and follow. Clones share it.
#[derive(Clone, Debug)]
pub struct Log(pub(crate) Arc<Shared>);

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) bus: Bus,
    pub(crate) stream: String,
    config: LogConfig,
    /// The latest head, and when it was requested.
    head: Mutex<Option<(Instant, Head)>>,
    /// Held while the head is requested, so that concurrent callers share a request.
    asking: tokio::sync::Mutex<Option<(Instant, Error)>>,
    /// Since when following fails, and why.
    pub(crate) failure: Mutex<Option<(Instant, String)>>,
    /// The end of the last hole that was logged, since a log's owner may keep trying to read it.
    pub(crate) reported_hole: Mutex<Option<Cursor>>,
}

impl Shared {
    pub(crate) fn outage(&self) -> Option<Outage> {
        lock(&self.failure).clone().map(|(since, reason)| Outage {
            reason: format!("stream {}: {reason}", self.stream),
            duration: since.elapsed(),
        })
    }
}

impl Bus {
    /// Opens a log, and creates its stream if necessary. Waits for JetStream to have a leader.
    pub async fn log(&self, config: LogConfig) -> Result<Log, Error> {
        let log = Log(Arc::new(Shared {
            bus: self.clone(),
            stream: format!("{}_{}", self.name(), config.name),
            config,
            head: Mutex::default(),
            asking: tokio::sync::Mutex::default(),
            failure: Mutex::default(),
            reported_hole: Mutex::default(),
        }));
        patiently(|| log.open()).await?;
        lock(&self.0.logs).push(Arc::downgrade(&log.0));
        // The stream may be new, and have a limit of its own.
        self.0.growth.request_measurement();
        Ok(log)
    }

    /// Gives each of the cluster's logs a random epoch, and returns the names of their streams.
    /// Use it after they were restored from a backup, which no stopped node can detect.
    pub async fn start_epochs(&self) -> Result<Vec<String>, Error> {
        let (mut streams, prefix) = (self.jetstream().streams(), format!("{}_", self.name()));
        let mut names = Vec::new();
        while let Some(mut info) = streams.try_next().await.map_err(Error::unavailable)? {
            let stream::Config { name, metadata, .. } = &info.config;
            if name.starts_with(&prefix) && metadata.contains_key(EPOCH_KEY) {
                names.push(name.clone());
                let epoch = random_id().to_string();
                info.config
                    .metadata
                    .insert(ACCEPTED_EPOCH_KEY.into(), epoch.clone());
                set_epoch(self, info, epoch).await?;
            }
        }
        Ok(names)
    }
}

impl Log {
    /// The name of the stream.
    pub fn stream(&self) -> &str {
        &self.0.stream
    }

    /// Why a [follower](Self::follow) of this log may be missing new records.
    pub fn outage(&self) -> Option<Outage> {
        self.0.outage()
    }

    /// Asks the stream's leader for the end of the log. It covers every append that was
    /// acknowledged before this call. Concurrent calls share a request.
    pub async fn head(&self) -> Result<Head, Error> {
        let called = Instant::now();
        let mut failed = self.0.asking.lock().await;
        if let Some((_, head)) = lock(&self.0.head).clone().filter(|it| it.0 > called) {
            return Ok(head);
        }
        if let Some((_, error)) = failed.as_ref().filter(|it| it.0 > called) {
            return Err(error.clone());
        }
        let requested = Instant::now();
        let head = self.info().await.and_then(|info| self.head_of(&info));
        let head = head.map_err(|error| self.0.bus.stall().unwrap_or(error));
        match &head {
            Ok(head) => *lock(&self.0.head) = Some((requested, head.clone())),
            Err(error) => *failed = Some((Instant::now(), error.clone())),
        }
        head
    }

    /// Stores `record` whole or not at all, and returns its cursor. With `after`, only if the log
    /// ends there; keep one such append in flight. Retries through a leader election, and never
    /// stores the record twice.
    pub async fn append(
        &self,
        record: Bytes,
        after: Option<&Cursor>,
    ) -> Result<Cursor, AppendError> {
        let storing = Box::pin(self.store(record, after));
        self.0.bus.unless_stalled(storing).await
    }

    async fn store(&self, record: Bytes, after: Option<&Cursor>) -> Result<Cursor, AppendError> {
        let size = self.part_bytes();
        let parts = record::split(record, size);
        if parts.len() > PARTS_MAX {
            return Err(AppendError::TooLarge(size * PARTS_MAX));
        }
        let (id, deadline) = (random_id(), Instant::now() + APPEND_TIMEOUT);
        let mut head = self.known_head();
        if after.is_some_and(|it| it.epoch != head.cursor.epoch) {
            head = self.head().await?;
        }
        let mut is_retry = false;
        loop {
            if after.is_some_and(|it| it.epoch != head.cursor.epoch) {
                return Err(AppendError::Conflict);
            }
            let attempt = Attempt {
                bus: &self.0.bus,
                subject: &head.subject,
                id: id.as_str(),
                after: after.map(|it| it.seq.get()),
            };
            let error = match attempt.run(&parts, is_retry).await {
                Ok(Ok(seq)) => return Ok(Cursor::new(head.cursor.epoch, Seq::new(seq))),
                Ok(Err(error)) if is_conflict(&error) => return Err(AppendError::Conflict),
                Ok(Err(error)) => {
                    let bus = &self.0.bus;
                    bus.write_error(self.stream(), self.storage(), error).await
                }
                Err(error) => error,
            };
            let is_hopeless = self.outage().is_some_and(|it| it.is_prolonged());
            if !matches!(error, Error::Unavailable(_)) || is_hopeless {
                return Err(error.into());
            }
            sleep(RETRY_DELAY).await;
            (head, is_retry) = (self.head().await.unwrap_or(head), true);
            // Checked last, because NATS may have forgotten the id while this process was paused.
            if Instant::now() >= deadline {
                return Err(error.into());
            }
        }
    }

    /// Begins a new epoch because the stream has lost records of `old`, whose sequence numbers it
    /// will use again. Every node derives the same successor, so they may all call this.
    pub async fn replace_epoch(&self, old: &Epoch) -> Result<(), Error> {
        let info = self.info().await?;
        if info.config.metadata.get(EPOCH_KEY).map(String::as_str) != Some(old.as_str()) {
            return Ok(());
        }
        let (base, count) = old.as_str().split_once('.').unwrap_or((old.as_str(), "0"));
        let next = format!("{base}.{}", count.parse::<u64>().unwrap_or_default() + 1);
        set_epoch(&self.0.bus, info, next).await
    }

    /// How much of a record fits in one message.
    pub(crate) fn part_bytes(&self) -> usize {
        let size = self.0.bus.client().max_payload();
        size.saturating_sub(HEADER_BYTES).max(1)
    }

    pub(crate) fn known_head(&self) -> Head {
        let head = lock(&self.0.head).clone();
        head.expect("opening the log requested its head").1
    }

    /// The subjects on which NATS republishes the stream's messages.
    pub(crate) fn live_subjects(&self) -> String {
        self.0.bus.live_subjects(&self.0.config.name)
    }

    /// A memory stream that NATS restarted looks like a new one, but has its old epoch. So it
    /// begins with an empty record, and gets a new epoch if that is missing.
    async fn open(&self) -> Result<(), Error> {
        let head = self.head().await?;
        if self.0.config.in_memory && head.cursor.seq == Seq::ZERO {
            self.replace_epoch(&head.cursor.epoch).await?;
            self.head().await?;
            let appended = self.append(Bytes::new(), None).await;
            appended.map_err(Error::unavailable)?;
        }
        Ok(())
    }

    fn storage(&self) -> StorageType {
        if self.0.config.in_memory {
            StorageType::Memory
        } else {
            StorageType::File
        }
    }

    async fn info(&self) -> Result<Info, Error> {
        let Shared { bus, config, .. } = &*self.0;
        let (epoch, prefix) = (random_id().to_string(), bus.subject(&["log", &config.name]));
        let capacity = |shard_bytes| config.bytes_expected.unwrap_or(shard_bytes);
        let size = config.bytes_max.or_else(|| bus.0.shard_bytes.map(capacity));
        let mut stream = stream::Config {
            name: self.0.stream.clone(),
            subjects: vec![format!("{prefix}.{epoch}")],
            republish: Some(Republish {
                source: format!("{prefix}.*"),
                destination: self.live_subjects().replace('*', "{{wildcard(1)}}"),
                headers_only: false,
            }),
            metadata: [
                (EPOCH_KEY.into(), epoch),
                (FORMAT_KEY.into(), FORMAT.into()),
            ]
            .into(),
            max_age: config.age_max.unwrap_or_default(),
            max_bytes: size.map_or(-1, u64::cast_signed),
            discard: match config.bytes_max {
                Some(_) => DiscardPolicy::Old,
                None => DiscardPolicy::New,
            },
            num_replicas: bus.replicas(),
            storage: self.storage(),
            allow_atomic_publish: true,
            allow_direct: true,
            ..stream::Config::default()
        };
        let mut opened = open_stream(bus.jetstream(), &stream).await?;
        if let Err(error) = &opened
            && error.error_code() == ErrorCode::STREAM_MAX_BYTES_REQUIRED
        {
            stream.max_bytes = capacity(SHARD_BYTES_DEFAULT).cast_signed();
            opened = open_stream(bus.jetstream(), &stream).await?;
        }
        let info = opened.map_err(|error| Error::of_stream(&stream, error))?;
        check_leader(&info)?;
        Ok(info)
    }

    fn head_of(&self, info: &Info) -> Result<Head, Error> {
        let (metadata, state) = (&info.config.metadata, &info.state);
        let epoch = metadata.get(EPOCH_KEY).and_then(|it| Epoch::new(it).ok());
        let is_ours = metadata.get(FORMAT_KEY).is_some_and(|it| it == FORMAT);
        let (true, Some(epoch), Some(subject)) = (is_ours, epoch, info.config.subjects.first())
        else {
            return Err(Error::Refused(format!(
                "the NATS stream {} belongs to another program or to a newer Tidings; upgrade \
                 this node, or choose another `bus.name`",
                self.0.stream
            )));
        };
        let start = metadata.get(EPOCH_START_KEY).and_then(|it| it.parse().ok());
        Ok(Head {
            is_accepted: metadata.get(ACCEPTED_EPOCH_KEY) == metadata.get(EPOCH_KEY),
            epoch_start: Seq::new(start.unwrap_or_default()),
            cursor: Cursor::new(epoch, Seq::new(state.last_sequence)),
            floor: Seq::new(state.first_sequence.saturating_sub(1)),
            bytes: state.bytes,
            has_holes: state.messages < state.last_sequence,
            subject: subject.clone(),
        })
    }
}

/// Fails unless `info` comes from a leader that is in contact with a majority.
pub(crate) fn check_leader(info: &Info) -> Result<(), Error> {
    let replicas = info.config.num_replicas;
    let Some(cluster) = info.cluster.as_ref().filter(|_| replicas > 1) else {
        return Ok(());
    };
    // Without a leader, a replica responds with what it has.
    if cluster.leader.is_none() {
        // A node that was not running when NATS became full cannot tell the two causes apart.
        return Err(Error::unavailable(
            "the stream has no leader; start a majority of the NATS servers (2 of 3), and check \
             that they are below `max_file_store`",
        ));
    }
    let in_contact = cluster.replicas.iter().filter(|peer| is_in_contact(peer));
    match in_contact.count() >= replicas / 2 {
        true => Ok(()),
        false => Err(Error::unavailable("the stream has no majority")),
    }
}

/// True if the leader has heard from `peer` recently.
pub(crate) fn is_in_contact(peer: &PeerInfo) -> bool {
    // `active` is zero for a replica that has never responded.
    match peer.active.is_zero() {
        true => peer.current,
        false => peer.active < MAJORITY_TIMEOUT,
    }
}

async fn set_epoch(bus: &Bus, info: Info, epoch: String) -> Result<(), Error> {
    let (mut config, start) = (info.config, info.state.last_sequence);
    config.metadata.insert(EPOCH_KEY.into(), epoch);
    (config.metadata).insert(EPOCH_START_KEY.into(), start.to_string());
    let subject = format!("STREAM.UPDATE.{}", config.name);
    call::<Info>(bus.jetstream(), subject, &config).await??;
    Ok(())
}

/// The second code means that another write is in flight.
pub(crate) fn is_conflict(error: &async_nats::jetstream::Error) -> bool {
    [ErrorCode::STREAM_WRONG_LAST_SEQUENCE, ErrorCode(10164)].contains(&error.error_code())
}

/// One attempt to store a record.
struct Attempt<'a> {
    bus: &'a Bus,
    subject: &'a str,
    /// The same in every attempt, so that NATS recognises a repeat.
    id: &'a str,
    after: Option<u64>,
}

impl Attempt<'_> {
    async fn run(&self, parts: &[Bytes], is_retry: bool) -> ApiResult<u64> {
        let sent = self.send(parts).await?;
        if sent.is_ok() || !is_retry || parts.len() == 1 {
            return Ok(sent);
        }
        // NATS refuses a repeated batch without its sequence number, but returns that number for a
        // single message with the same id. The impossible expectation keeps it from being stored.
        let mut headers = HeaderMap::new();
        headers.insert(header::NATS_MESSAGE_ID, self.id);
        headers.insert(
            header::NATS_EXPECTED_LAST_SEQUENCE,
            IMPOSSIBLE_SEQUENCE.to_string(),
        );
        match publish(self.bus, self.subject, Request::new().headers(headers)).await? {
            Err(error) if is_conflict(&error) => Ok(sent),
            found => Ok(found),
        }
    }

    async fn send(&self, parts: &[Bytes]) -> ApiResult<u64> {
        let (batch, count) = (random_id(), parts.len());
        let mut stored = 0;
        for (index, part) in (1..).zip(parts) {
            let mut headers = HeaderMap::new();
            headers.insert(PART, format!("{index}/{count}"));
            if let Some(after) = self.after.filter(|_| index == 1) {
                headers.insert(header::NATS_EXPECTED_LAST_SEQUENCE, after.to_string());
            }
            if count > 1 {
                headers.insert(header::NATS_BATCH_ID, batch.as_str());
                headers.insert(header::NATS_BATCH_SEQUENCE, index.to_string());
            }
            let mut request = Request::new().payload(part.clone());
            if index == count {
                headers.insert(header::NATS_MESSAGE_ID, self.id);
            }
            if index == count && count > 1 {
                headers.insert(header::NATS_BATCH_COMMIT, header::NATS_BATCH_COMMIT_FINAL);
                request = request.timeout(Some(APPEND_TIMEOUT));
            }
            match publish(self.bus, self.subject, request.headers(headers)).await? {
                Ok(seq) => stored = seq,
                refused => return Ok(refused),
            }
        }
        Ok(Ok(stored))
    }
}

/// Publishes to a stream. Returns the sequence number, or 0 for an uncommitted part of a batch.
pub(crate) async fn publish(bus: &Bus, subject: &str, request: Request) -> ApiResult<u64> {
    // The client would queue it, and send it long after the caller has given up.
    if !bus.is_connected() {
        return Err(Error::unavailable("not connected"));
    }
    let response = bus.client().send_request(subject.to_owned(), request).await;
    let explain = |error| bus.jetstream().denials.explain(subject, error);
    let payload = response.map_err(explain)?.payload;
    if payload.is_empty() {
        return Ok(Ok(0));
    }
    let response: Response<PublishAck> =
        serde_json::from_slice(&payload).map_err(Error::unavailable)?;
    Ok(match response {
        Response::Ok(ack) => Ok(ack.sequence),
        Response::Err { error } => Err(error),
    })
}

/// A message as the stream's leader has it.
#[derive(Debug)]
pub(crate) struct Stored {
    pub(crate) seq: u64,
    pub(crate) time: Timestamp,
    pub(crate) headers: String,
    pub(crate) payload: Bytes,
}

impl Stored {
    pub(crate) async fn get(bus: &Bus, stream: &str, query: &Value) -> Result<Option<Self>, Error> {
        let subject = format!("STREAM.MSG.GET.{stream}");
        match call::<Value>(bus.jetstream(), subject, query).await? {
            Ok(response) => match Self::parse(&response["message"]) {
                None => Err(Error::unavailable("malformed JetStream response")),
                stored => Ok(stored),
            },
            Err(error) if error.error_code() == ErrorCode::NO_MESSAGE_FOUND => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) fn into_part(self) -> Part {
        let mut lines = self.headers.lines();
        let numbers = lines.find_map(|line| line.strip_prefix(PART)?.strip_prefix(':'));
        let after_end = self.headers.split_once("\r\n\r\n").map(|(_, rest)| rest);
        let is_intact = after_end == Some("");
        Part {
            seq: self.seq,
            time: self.time,
            numbers: numbers
                .filter(|_| is_intact)
                .and_then(record::parse_numbers),
            payload: self.payload,
        }
    }

    fn parse(message: &Value) -> Option<Self> {
        let decode = |key| BASE64_STANDARD.decode(message[key].as_str().unwrap_or_default());
        Some(Self {
            seq: message["seq"].as_u64()?,
            time: message["time"].as_str()?.parse().ok()?,
            headers: String::from_utf8_lossy(&decode("hdrs").ok()?).into_owned(),
            payload: decode("data").ok()?.into(),
        })
    }
}
