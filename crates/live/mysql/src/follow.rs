//! Runs a stream or polling, and watches what could make either miss a change.
//!
//! | when | check | if it fails |
//! |---|---|---|
//! | each second | The stream has passed the log's end of three seconds ago | It skips to the end |
//! | | The commits of three seconds ago are confirmed to be visible | Polling, for a while |
//! | each audit | A new connection leads to the same server | A new stream |
//! | | The settings and the schema are the same | A new stream, or polling |

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use database::{Capture, CaptureMode, Error, Health, Sink};
use mutex::lock;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::info;

use crate::binlog::{Coverage, Decoder, Event, Events, LogEnd};
use crate::client::Connection;
use crate::delivery::Delivery;
use crate::engine::Mysql;
use crate::schema::Schema;
use crate::setup;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// How many samples can be outstanding. Counting them, and not the time, excuses our own pauses.
const OUTSTANDING_MAX: usize = 3;

const AUDIT_INTERVAL: Duration = Duration::from_secs(10);

/// On a large schema, audits are spaced out to one part in this many of a connection's time, by
/// up to the second factor.
const AUDIT_SHARE: u32 = 100;
const AUDIT_DELAY_FACTOR: u32 = 6;

/// How long tables are polled after commits could not be confirmed.
const UNCONFIRMED_RETRY: Duration = Duration::from_secs(30);

const UNCONFIRMED: &str = "the database does not confirm that its commits are visible";

/// An event can be this large, however low the limit for a transaction's changes is.
const EVENT_BYTES_MIN: usize = 1 << 20;

/// The positions that something has yet to reach, with the time at which each was sampled.
#[derive(Default)]
struct Backlog(VecDeque<(u64, Instant)>);

impl Backlog {
    /// Returns true, and starts again, if too many samples are outstanding.
    fn is_overdue(&mut self, target: u64, reached: u64) -> bool {
        self.0.push_back((target, Instant::now()));
        self.0.retain(|(target, _)| *target > reached);
        let is_overdue = self.0.len() > OUTSTANDING_MAX;
        if is_overdue {
            self.0.clear();
        }
        is_overdue
    }

    fn age(&self) -> Duration {
        let oldest = self.0.front();
        oldest.map_or(Duration::ZERO, |(_, sampled_at)| sampled_at.elapsed())
    }
}

impl Mysql {
    pub(crate) async fn run(
        &self,
        capture: Capture,
        sink: Arc<dyn Sink>,
    ) -> Result<Infallible, Error> {
        let options = self.connector.options;
        let mut connection = self.control.lease().await?;
        if connection.server.id != capture.catalog.database_id {
            return Err(Error::SchemaChanged);
        }
        let polling_cause = self.polling_cause(&mut connection).await?;
        let mode = match polling_cause {
            Some(_) => CaptureMode::Poll,
            None => options.capture,
        };
        let coverage = Coverage::new(&capture, &Schema::load(&mut connection).await?)?;
        let server = connection.server.clone();
        drop(connection);
        let guard = Delivery::begin(server, mode, options.timeout, capture, coverage);
        let delivery = &guard.0;
        let stream = match mode {
            CaptureMode::Stream => Some(self.open_stream(delivery).await?),
            CaptureMode::Poll => None,
        };
        *lock(&self.health) = Health {
            polling_cause,
            ..Health::default()
        };
        // A prepared statement keeps the parameter types of the schema that it was parsed for.
        self.reads.clear();
        {
            // A read that the sink starts at once waits here for the delivery.
            let mut current = lock(&self.delivery);
            delivery.start(sink, stream.as_ref().map(|(start, _)| start));
            *current = Some(delivery.clone());
        }
        let Some((start, events)) = stream else {
            return self.audit_regularly(delivery).await;
        };
        let must_skip = Notify::new();
        tokio::select! {
            failed = Box::pin(self.stream(delivery, start, events, &must_skip)) => failed,
            failed = Box::pin(self.sample_regularly(delivery, &must_skip)) => failed,
            failed = Box::pin(self.audit_regularly(delivery)) => failed,
        }
    }

    /// Why tables must be polled, although the configuration asks for a stream.
    async fn polling_cause(&self, connection: &mut Connection) -> Result<Option<String>, Error> {
        if self.connector.options.capture == CaptureMode::Poll {
            return Ok(None);
        }
        if lock(&self.unconfirmed_at).is_some_and(|time| time.elapsed() < UNCONFIRMED_RETRY) {
            return Ok(Some(UNCONFIRMED.to_owned()));
        }
        let obstacle = match setup::setting_obstacles(connection)
            .await?
            .into_iter()
            .next()
        {
            Some(obstacle) => Some(obstacle),
            None => setup::access_obstacle(&self.connector, connection).await?,
        };
        let cause = obstacle.as_ref().and_then(|text| text.split("; ").next());
        Ok(cause.map(|cause| format!("{cause}, as `tidings doctor` explains")))
    }

    async fn open_stream(&self, delivery: &Delivery) -> Result<(LogEnd, Events), Error> {
        let bytes_max = self
            .connector
            .options
            .transaction_bytes
            .max(EVENT_BYTES_MIN);
        let mut connection = Box::pin(self.connector.connect(bytes_max)).await?;
        let start = delivery.log_end(&mut connection).await?;
        let events = Box::pin(Events::open(connection, &start)).await?;
        Ok((start, events))
    }

    async fn stream(
        &self,
        delivery: &Delivery,
        mut start: LogEnd,
        mut events: Events,
        must_skip: &Notify,
    ) -> Result<Infallible, Error> {
        loop {
            let decoder = Decoder::new(start.position, self.connector.options.transaction_bytes);
            let cause = tokio::select! {
                failed = decode(events, decoder, delivery) => match failed {
                    Err(Error::TooLarge) => "has an event that is too large to decode",
                    failed => return failed,
                },
                () = must_skip.notified() => "is ahead of the stream by seconds",
            };
            info!("the binary log {cause}; skipping to its end, and reading every result again");
            (start, events) = self.open_stream(delivery).await?;
            delivery.skip_to(&start);
        }
    }

    async fn sample_regularly(
        &self,
        delivery: &Delivery,
        must_skip: &Notify,
    ) -> Result<Infallible, Error> {
        let mut undelivered = Backlog::default();
        let mut unconfirmed = Backlog::default();
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let mut connection = self.control.lease().await?;
            let end = delivery.log_end(&mut connection).await?;
            let head = delivery.head();
            if undelivered.is_overdue(end.position, head) {
                must_skip.notify_one();
            }
            if unconfirmed.is_overdue(head, delivery.confirm(&mut connection).await?) {
                *lock(&self.unconfirmed_at) = Some(Instant::now());
                return Err(Error::Unavailable(UNCONFIRMED.to_owned()));
            }
            lock(&self.health).lag = undelivered.age().max(unconfirmed.age());
        }
    }

    async fn audit_regularly(&self, delivery: &Delivery) -> Result<Infallible, Error> {
        let interval = match delivery.mode {
            CaptureMode::Stream => AUDIT_INTERVAL,
            // Nothing else notices DDL.
            CaptureMode::Poll => AUDIT_INTERVAL.min(self.connector.options.poll_interval),
        };
        let mut pause = interval;
        loop {
            drop(timeout(pause, delivery.needs_audit.notified()).await);
            let began = Instant::now();
            match Box::pin(self.audit(delivery)).await {
                Ok(()) => {}
                Err(Error::Locked) => delivery.needs_audit.notify_one(),
                Err(error) => return Err(error),
            }
            pause = (AUDIT_SHARE * began.elapsed()).clamp(interval, AUDIT_DELAY_FACTOR * interval);
        }
    }

    /// Fails with [`Error::SchemaChanged`] if a new stream would differ from this one.
    async fn audit(&self, delivery: &Delivery) -> Result<(), Error> {
        // After a failover, the open connections can still lead to the former server. A privilege
        // on all databases also reaches only new ones.
        self.control.clear();
        let mut connection = self.control.lease().await?;
        delivery.check_server(&connection)?;
        let is_mode_right = match delivery.mode {
            CaptureMode::Stream => setup::setting_obstacles(&mut connection).await?.is_empty(),
            CaptureMode::Poll => {
                let cause = self.polling_cause(&mut connection).await?;
                cause == lock(&self.health).polling_cause
            }
        };
        let (capture, coverage) = delivery.covered();
        delivery.wait_until_visible(&mut connection).await?;
        let schema = Schema::load(&mut connection).await?;
        match is_mode_right && Coverage::new(&capture, &schema)? == *coverage {
            true => Ok(()),
            false => Err(Error::SchemaChanged),
        }
    }
}

async fn decode(
    mut events: Events,
    mut decoder: Decoder,
    delivery: &Delivery,
) -> Result<Infallible, Error> {
    loop {
        let event = events.next().await?;
        let event = Event {
            type_code: event.header().event_type_raw(),
            end: event.header().log_pos(),
            body: event.data(),
        };
        delivery.push(&mut decoder, event)?;
    }
}
