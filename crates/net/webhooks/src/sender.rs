//! The task of one webhook. It can be cancelled at any point, with the effect of a crash.

use std::future::pending;
use std::ops::ControlFlow;
use std::pin::pin;
use std::time::Duration;

use bus::{Bus, Lease};
use jiff::Timestamp;
use source::{Fault, Sources};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use wire::Cursor;

use crate::checkpoint::{Checkpoint, Message};
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::probe::Probe;
use crate::rejection::{Loss, Remedy, give_up, is_gap, remedy};
use crate::status::{FailingRequest, LastError, State, Status};
use crate::store::{Store, storage_key};
use crate::subscriber::{Authorized, Selection, Subscriber};

const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);

/// Every later item waits for a retry, so this is far below the specification's example.
const RETRY_DELAY_MAX: Duration = Duration::from_mins(1);

/// Trying a source or NATS again is cheap.
const RESUBSCRIBE_DELAY_MAX: Duration = Duration::from_secs(2);

/// Long enough to take a lease that is free. The server's start waits for that.
const STANDBY_DELAY: Duration = Duration::from_millis(500);

/// Longer than the interval at which other nodes try for the lease, so that they get a turn.
const RELEASE_PAUSE: Duration = Duration::from_secs(1);

/// How often an idle webhook saves its cursor, which would otherwise become too old to resume from
/// while other scopes change.
const IDLE_SAVE_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Sender {
    pub(crate) name: String,
    pub(crate) selection: Selection,
    /// Each reload sets it, which also ends the wait for a retry.
    pub(crate) endpoint: watch::Receiver<Endpoint>,
    pub(crate) sources: Sources,
    pub(crate) probe: Probe,
    pub(crate) store: Store,
    pub(crate) status: watch::Sender<Status>,
    /// Asks the task to return once it has nothing to send, or an attempt has failed.
    pub(crate) stopping: CancellationToken,
    pub(crate) outage: Outage,
    /// The last message that the receiver has accepted, which the checkpoint may still have.
    pub(crate) accepted_id: Option<String>,
    /// The loss that has restarted a query, until its new snapshot is delivered.
    pub(crate) snapshot_after: Option<Loss>,
}

/// The failures since the last success.
#[derive(Default)]
pub(crate) struct Outage {
    attempts: u32,
    logged_cause: Option<String>,
}

/// How the attempts to post a message have ended.
enum Outcome {
    Accepted,
    Rejected(Remedy),
    Stopped,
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
            None => drop(self.send(|_| false).await),
        }
    }

    /// A node that has lost its lease unawares can repeat one message, and then fails to save.
    async fn send_while_elected(&mut self, bus: &Bus) {
        let stopping = self.stopping.clone();
        let probe = self.probe.clone();
        while let Some(lease) = stopping.run_until_cancelled(self.elect(bus)).await {
            let error = tokio::select! {
                biased;
                () = lease.lost() => {
                    self.stand_by();
                    continue;
                }
                fault = probe.lasting_outage() => fault.into(),
                sent = self.send(Error::is_local) => match sent {
                    Ok(()) => return,
                    Err(error) => error,
                },
            };
            drop(lease);
            let webhook = &self.name;
            info!(webhook, "leaving a webhook to the other nodes: {error}");
            let recovered = stopping.run_until_cancelled(self.wait_for_source(bus, error));
            if recovered.await.is_none() {
                return;
            }
        }
    }

    async fn elect(&self, bus: &Bus) -> Lease {
        let name = self.lease_name();
        let mut election = pin!(bus.elect(&name));
        let lease = match timeout(STANDBY_DELAY, &mut election).await {
            Ok(lease) => lease,
            Err(_) => {
                self.stand_by();
                election.await
            }
        };
        self.status
            .send_modify(|status| status.has_released = false);
        lease
    }

    fn lease_name(&self) -> String {
        format!("webhook-{}", storage_key(&self.name))
    }

    /// Stays out of the election until this node can read the source. Meanwhile it reports the
    /// webhook as failing, unless another node sends it.
    async fn wait_for_source(&mut self, bus: &Bus, mut error: Error) {
        self.status.send_modify(|status| {
            status.has_released = true;
            status.failing_request = None;
            status.waiting = 0;
        });
        loop {
            match bus.leader(&self.lease_name()).await {
                Ok(Some(node)) if node != bus.node() => self.stand_by(),
                _ => drop(self.back_off(&error).await),
            }
            sleep(RELEASE_PAUSE).await;
            let readable = match self.probe.outage().await {
                Some(fault) => Err(fault),
                None => self.authorize().await,
            };
            match readable {
                Ok(_) => return,
                Err(fault) => error = fault.into(),
            }
        }
    }

    /// Returns when the task is stopped, or with the first error that `is_final`.
    async fn send(&mut self, is_final: fn(&Error) -> bool) -> Result<(), Error> {
        while let Err(error) = self.send_from_checkpoint().await {
            if is_final(&error) {
                return Err(error);
            }
            if self.back_off(&error).await.is_break() {
                break;
            }
        }
        Ok(())
    }

    async fn authorize(&self) -> Result<Authorized, Fault> {
        Authorized::new(&self.sources, &self.name, &self.selection).await
    }

    async fn subscribe(
        &mut self,
        from: &Checkpoint,
        loss: Option<Loss>,
    ) -> Result<Subscriber, Error> {
        let authorized = self.authorize().await?;
        let bytes_max = self.store.items_bytes_max();
        let subscriber = Subscriber::open(authorized, from, loss.as_ref(), bytes_max);
        self.snapshot_after = loss;
        Ok(subscriber)
    }

    /// Returns when the task is stopped, or when the source or the store fails.
    async fn send_from_checkpoint(&mut self) -> Result<(), Error> {
        let saved = self.store.load().await?;
        let mut subscriber = self.subscribe(&saved, None).await?;
        if let Checkpoint::At(cursor, mut messages) = saved {
            messages.retain(|message| self.accepted_id.as_ref() != Some(&message.id));
            let delivery = self.deliver(messages, Some(cursor), &mut subscriber);
            if delivery.await?.is_break() {
                return Ok(());
            }
        }
        let mut save_due = Instant::now();
        loop {
            let is_stopping = self.stopping.is_cancelled();
            let items = subscriber.read()?;
            let has_items = !items.lines.is_empty();
            let message =
                has_items.then(|| Message::new(&self.name, &items.lines, Timestamp::now()));
            let messages = Vec::from_iter(message);
            let next = checkpoint(items.cursor.as_ref(), &messages);
            let is_due = has_items || is_stopping || Instant::now() >= save_due;
            if is_due && !self.store.is_saved(&next) {
                self.store.save(next).await?;
                save_due = Instant::now() + IDLE_SAVE_INTERVAL;
            }
            if items.has_gap {
                self.record_gap();
            }
            let delivery = self.deliver(messages, items.cursor, &mut subscriber);
            if delivery.await?.is_break() {
                return Ok(());
            }
            // A gap or a roster can have been added meanwhile.
            if items.has_more || subscriber.unsent_count() > 0 {
                yield_now().await;
                continue;
            }
            self.record_success(|status| status.behind_since_ms = None);
            if is_stopping && !has_items {
                return Ok(());
            }
            self.wait_for_items(&subscriber, has_items).await;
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

    /// Delivers the saved `messages`, which end at `cursor`, or what has to take their place.
    /// Breaks if the task is stopped first.
    async fn deliver(
        &mut self,
        mut messages: Vec<Message>,
        cursor: Option<Cursor>,
        subscriber: &mut Subscriber,
    ) -> Result<ControlFlow<()>, Error> {
        let is_snapshot_read = self.snapshot_after.is_some()
            && subscriber.unsent_count() == 0
            && messages.iter().any(|message| !is_only_gaps(message));
        while let Some(message) = messages.first() {
            let counts = messages.iter().map(|message| message.item_count as usize);
            let waiting = counts.sum::<usize>() + subscriber.unsent_count();
            self.status.send_modify(|status| status.waiting = waiting);
            let replacements = match self.post(message).await {
                Outcome::Stopped => return Ok(ControlFlow::Break(())),
                Outcome::Accepted => Vec::new(),
                Outcome::Rejected(Remedy::Divide(halves)) => halves.into(),
                Outcome::Rejected(Remedy::Shorten(item)) => vec![vec![item]],
                Outcome::Rejected(Remedy::Abandon(loss)) => {
                    self.record_loss(message, &loss);
                    if Sources::kind(&self.selection.scope) == "query" {
                        self.store.save(Checkpoint::Lost).await?;
                        *subscriber = self.subscribe(&Checkpoint::Lost, Some(loss)).await?;
                        return Ok(ControlFlow::Continue(()));
                    }
                    self.record_gap();
                    let lost = message.items();
                    subscriber.restore_members(&lost);
                    vec![vec![subscriber.gap_for(&loss, &lost)]]
                }
            };
            let replaced = messages.remove(0);
            let to_message = |items: &Vec<String>| replaced.with_items(&self.name, items);
            messages.splice(..0, replacements.iter().map(to_message));
            // After the last one, the next read is saved.
            if !messages.is_empty() {
                let next = checkpoint(cursor.as_ref(), &messages);
                self.store.save(next).await?;
            }
        }
        if is_snapshot_read {
            self.snapshot_after = None;
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Repeats `message` for as long as that can help.
    async fn post(&mut self, message: &Message) -> Outcome {
        self.status.send_modify(|status| {
            status.state = State::Active;
            status.behind_since_ms.get_or_insert(message.created_ms);
        });
        let skip = CancellationToken::new();
        let mut attempts = 0_u32;
        let outcome = loop {
            let endpoint = self.endpoint.borrow_and_update().clone();
            self.status
                .send_modify(|status| endpoint.host().clone_into(&mut status.host));
            let Err(error) = endpoint.post(message).await else {
                self.accepted_id = Some(message.id.clone());
                self.record_success(|status| {
                    status.items += message.item_count;
                    status.waiting = status.waiting.saturating_sub(message.item_count as usize);
                });
                break Outcome::Accepted;
            };
            attempts = attempts.saturating_add(1);
            if let Some(remedy) = remedy(message, &error, attempts, self.snapshot_after.as_ref()) {
                break Outcome::Rejected(remedy);
            }
            let rejection_time = |item: &str| endpoint.format.rejection_time(item);
            if attempts > 1
                && error.is_rejection()
                && let Some(remedy) = give_up(message, Timestamp::now(), rejection_time)
            {
                break Outcome::Rejected(remedy);
            }
            let request = FailingRequest {
                id: message.id.clone(),
                item_count: message.item_count,
                is_only_gaps: is_only_gaps(message),
                skip: skip.clone(),
            };
            self.status
                .send_modify(|status| status.failing_request = Some(request));
            match skip.run_until_cancelled(self.back_off(&error)).await {
                Some(ControlFlow::Continue(())) => {}
                Some(ControlFlow::Break(())) => break Outcome::Stopped,
                None => {
                    let loss = Loss::Skipped(error.cause().to_owned());
                    break Outcome::Rejected(Remedy::Abandon(loss));
                }
            }
        };
        // The next message does not inherit the delay.
        self.outage.attempts = 0;
        self.status
            .send_modify(|status| status.failing_request = None);
        outcome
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

    fn record_loss(&self, message: &Message, loss: &Loss) {
        warn!(
            webhook = self.name,
            request = message.id,
            items = message.item_count,
            bytes = message.body.len(),
            reason = loss.reason(),
            "a gap replaces a webhook's request"
        );
    }

    fn record_gap(&self) {
        self.status.send_modify(|status| status.gaps += 1);
        let webhook = &self.name;
        if self.endpoint.borrow().format.expects_gaps() {
            info!(webhook, "a webhook reports a gap to its receiver");
        } else {
            warn!(webhook, "a webhook has lost events");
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
            status.failing_request = None;
            status.behind_since_ms = None;
        });
    }
}

fn checkpoint(cursor: Option<&Cursor>, messages: &[Message]) -> Checkpoint {
    match cursor {
        Some(cursor) => Checkpoint::At(cursor.clone(), messages.to_vec()),
        None => Checkpoint::Lost,
    }
}

fn is_only_gaps(message: &Message) -> bool {
    let items = message.items();
    !items.is_empty() && items.iter().all(|item| is_gap(item))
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
        let error = Error::Timeout(Duration::ZERO, String::new());
        for (failures, millis) in [(0, 80..=100), (3, 640..=800), (u32::MAX, 48_000..=60_000)] {
            let delay = retry_delay(&error, failures).unwrap();
            assert!(millis.contains(&delay.as_millis()), "{delay:?}");
        }
    }
}
