//! The task of one webhook. It can be cancelled at any point, with the effect of a crash.

use std::future::pending;
use std::ops::ControlFlow;
use std::pin::pin;
use std::time::Duration;

use bus::{Bus, Lease};
use jiff::Timestamp;
use source::Sources;
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::checkpoint::{Checkpoint, Message};
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::status::{LastError, State, Status};
use crate::store::{Store, storage_key};
use crate::subscriber::{Selection, Subscriber};

const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);

/// Every later item waits for a retry, so this is far below the specification's example.
const RETRY_DELAY_MAX: Duration = Duration::from_mins(1);

/// Trying a source or NATS again is cheap.
const RESUBSCRIBE_DELAY_MAX: Duration = Duration::from_secs(2);

/// Long enough to take a lease that is free. The server's start waits for that.
const STANDBY_DELAY: Duration = Duration::from_millis(500);

/// How often an idle webhook saves its cursor, which would otherwise become too old to resume from
/// while other scopes change.
const IDLE_SAVE_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Sender {
    pub(crate) name: String,
    pub(crate) selection: Selection,
    /// Each reload sets it, which also ends the wait for a retry.
    pub(crate) endpoint: watch::Receiver<Endpoint>,
    pub(crate) sources: Sources,
    pub(crate) store: Store,
    pub(crate) status: watch::Sender<Status>,
    /// Asks the task to return once it has nothing to send, or an attempt has failed.
    pub(crate) stopping: CancellationToken,
    pub(crate) outage: Outage,
    /// The last message that the receiver has accepted, which the checkpoint may still have.
    pub(crate) accepted_id: Option<String>,
}

/// The failures since the last success.
#[derive(Default)]
pub(crate) struct Outage {
    attempts: u32,
    logged_cause: Option<String>,
}

impl Sender {
    pub(crate) async fn run(mut self, bus: Option<Bus>) {
        while let Err(error) = self.store.prepare().await {
            if self.back_off(&error).await.is_break() {
                return;
            }
        }
        match bus {
            Some(bus) => self.send_while_elected(&bus).await,
            None => self.send().await,
        }
    }

    /// A node that has lost its lease unawares can repeat one message, and then fails to save.
    async fn send_while_elected(&mut self, bus: &Bus) {
        while let Some(lease) = self.stopping.run_until_cancelled(self.elect(bus)).await {
            tokio::select! {
                biased;
                () = lease.lost() => self.stand_by(),
                () = self.send() => return,
            }
        }
    }

    async fn elect(&self, bus: &Bus) -> Lease {
        let name = format!("webhook-{}", storage_key(&self.name));
        let mut election = pin!(bus.elect(&name));
        if let Ok(lease) = timeout(STANDBY_DELAY, &mut election).await {
            return lease;
        }
        self.stand_by();
        election.await
    }

    async fn send(&mut self) {
        while let Err(error) = self.send_from_checkpoint().await {
            if self.back_off(&error).await.is_break() {
                return;
            }
        }
    }

    /// Returns when the task is stopped, or when the source or the store fails.
    async fn send_from_checkpoint(&mut self) -> Result<(), Error> {
        let mut saved = self.store.load().await?;
        let mut subscriber =
            Subscriber::open(&self.sources, &self.name, &self.selection, &saved).await?;
        if let Checkpoint::At(_, Some(message)) = &saved
            && self.accepted_id.as_ref() != Some(&message.id)
            && self.deliver(message, &subscriber).await.is_break()
        {
            return Ok(());
        }
        let mut save_due = Instant::now();
        loop {
            let is_stopping = self.stopping.is_cancelled();
            let items = subscriber.read()?;
            let message = (!items.lines.is_empty())
                .then(|| Message::new(&self.name, &items.lines, Timestamp::now()));
            let next = match items.cursor {
                Some(cursor) => Checkpoint::At(cursor, message.clone()),
                None => Checkpoint::Lost,
            };
            if next != saved && (message.is_some() || is_stopping || Instant::now() >= save_due) {
                self.store.save(&next).await?;
                saved = next;
                save_due = Instant::now() + IDLE_SAVE_INTERVAL;
            }
            if items.has_gap {
                self.record_gap();
            }
            if let Some(message) = &message
                && self.deliver(message, &subscriber).await.is_break()
            {
                return Ok(());
            }
            if items.has_more {
                yield_now().await;
                continue;
            }
            self.record_success(|status| status.behind_since_ms = None);
            if is_stopping && message.is_none() {
                return Ok(());
            }
            self.wait_for_items(&subscriber, message.is_some()).await;
        }
    }

    async fn wait_for_items(&self, subscriber: &Subscriber, has_just_sent: bool) {
        if has_just_sent && !subscriber.interval().is_zero() {
            let pause = sleep(subscriber.interval());
            self.stopping.run_until_cancelled(pause).await;
        }
        tokio::select! {
            () = subscriber.changed() => {}
            () = sleep(IDLE_SAVE_INTERVAL) => {}
            () = self.stopping.cancelled() => {}
        }
    }

    /// Posts `message` until it is accepted. Breaks if the task is stopped first.
    async fn deliver(&mut self, message: &Message, subscriber: &Subscriber) -> ControlFlow<()> {
        self.status.send_modify(|status| {
            status.state = State::Active;
            status.waiting = message.item_count as usize + subscriber.unsent_count();
            status.behind_since_ms.get_or_insert(message.created_ms);
        });
        loop {
            let endpoint = self.endpoint.borrow_and_update().clone();
            self.status
                .send_modify(|status| endpoint.host().clone_into(&mut status.host));
            match endpoint.post(message).await {
                Ok(()) => break,
                Err(error) => self.back_off(&error).await?,
            }
        }
        self.accepted_id = Some(message.id.clone());
        self.record_success(|status| {
            status.items += message.item_count;
            status.waiting = subscriber.unsent_count();
        });
        ControlFlow::Continue(())
    }

    /// Reports a failure, and waits for the next attempt. Breaks if the task is stopped.
    async fn back_off(&mut self, error: &Error) -> ControlFlow<()> {
        let delay = retry_delay(error, self.outage.attempts);
        self.record_failure(error, delay);
        let waiting = async {
            match delay {
                Some(delay) => sleep(delay).await,
                None => pending().await,
            }
        };
        tokio::select! {
            () = self.stopping.cancelled() => ControlFlow::Break(()),
            Ok(()) = self.endpoint.changed() => ControlFlow::Continue(()),
            () = waiting => ControlFlow::Continue(()),
        }
    }

    fn record_failure(&mut self, error: &Error, delay: Option<Duration>) {
        self.outage.attempts = self.outage.attempts.saturating_add(1);
        // One quick retry is routine, as when the receiver has just closed an idle connection.
        let is_routine = delay.is_some_and(|delay| delay <= RETRY_DELAY_MIN);
        let is_logged = self.outage.logged_cause.as_deref() == Some(error.cause());
        if !is_routine && !is_logged && !error.is_server_outage() {
            warn!(webhook = self.name, "a webhook is failing: {error}");
            self.outage.logged_cause = Some(error.cause().to_owned());
        }
        let now_ms = Timestamp::now().as_millisecond();
        self.status.send_modify(|status| {
            status.state = delay.map_or(State::Stopped, |_| State::Retrying);
            status.failures += 1;
            status.behind_since_ms.get_or_insert(now_ms);
            status.last_error = Some(LastError {
                cause: error.cause().to_owned(),
                message: error.to_string(),
                at_ms: now_ms,
                delay_seconds: delay.map(|delay| delay.as_secs_f64()),
            });
        });
    }

    fn record_gap(&self) {
        self.status.send_modify(|status| status.gaps += 1);
        if !self.endpoint.borrow().format.reports_gaps() {
            let webhook = &self.name;
            warn!(
                webhook,
                "a webhook has lost events, which its requests cannot report"
            );
        }
    }

    fn record_success(&mut self, update: impl FnOnce(&mut Status)) {
        if std::mem::take(&mut self.outage).logged_cause.is_some() {
            info!(webhook = self.name, "a webhook has recovered");
        }
        self.status.send_modify(|status| {
            status.state = State::Active;
            update(status);
        });
    }

    fn stand_by(&self) {
        self.status.send_modify(|status| {
            status.state = State::Standby;
            status.waiting = 0;
            status.behind_since_ms = None;
        });
    }
}

/// Exponential backoff with jitter, or `None` if only a reload starts another attempt.
fn retry_delay(error: &Error, earlier_failures: u32) -> Option<Duration> {
    let doubled = RETRY_DELAY_MIN.saturating_mul(2_u32.saturating_pow(earlier_failures));
    let longest = match error.is_server_outage() {
        true => RESUBSCRIBE_DELAY_MAX,
        false => RETRY_DELAY_MAX,
    };
    let seed = Timestamp::now().as_microsecond().cast_unsigned();
    let jittered = gate::jittered(seed, doubled.min(longest));
    (!error.is_gone()).then(|| jittered.max(error.retry_after()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_a_minute() {
        let error = Error::Timeout(Duration::ZERO);
        for (failures, millis) in [(0, 80..=100), (3, 640..=800), (u32::MAX, 48_000..=60_000)] {
            let delay = retry_delay(&error, failures).unwrap();
            assert!(millis.contains(&delay.as_millis()), "{delay:?}");
        }
    }
}
