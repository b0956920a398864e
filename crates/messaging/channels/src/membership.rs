//! An authorised subscription to one topic, or to the several topics of a stream.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use feed::Outlet;
use source::{
    Access, Batch, BoxFuture, Code, Fault, Opened, Principal, Reader, Recheck, Replacement,
    ShareKey, Since, Snapshot, Subscription,
};
use wire::{Cursor, GapReason, NoticeRecord};

use crate::connection::Connection;
use crate::grant::Grant;
use crate::member::Roster;
use crate::policy::{Decision, Verdict};
use crate::reader::{Audience, PRESENCE, add_member, roster_frames};
use crate::refusal::Refusal;
use crate::registration::Registration;
use crate::seat::{Seat, Settled};
use crate::socket::{Reservation, Start};
use crate::subscribe::Outcome;
use crate::topic::Topic;
use crate::watch::Watch;

/// Each token change restarts a membership's authorisation request. After this many without a
/// verdict it is suspended, so that a client cannot postpone a denial.
const UNANSWERED_MAX: u32 = 8;

/// Authorisation requests that one stream has in flight, so that a denied one costs few.
const CONCURRENT_REQUESTS: usize = 4;

/// The three lists have one element per scope. It ends or is suspended as a whole, since its topics
/// share one position.
#[derive(Debug)]
pub(crate) struct Membership {
    pub(crate) connection: Arc<Connection>,
    pub(crate) topics: Vec<Topic>,
    pub(crate) states: Vec<Arc<Seat>>,
    pub(crate) registrations: Vec<Registration>,
    pub(crate) audience: Audience,
    pub(crate) last: usize,
    pub(crate) min_gap: Duration,
}

impl Membership {
    /// Applies the policies of the reserved topics, and stops at the first that does not allow.
    /// The error has the index of that topic.
    pub(crate) async fn authorize(
        &mut self,
        reserved: Vec<(Reservation, Registration)>,
        access: &Access,
    ) -> Result<(), (usize, Fault)> {
        let (source, principal) = (self.connection.source.clone(), self.connection.principal());
        let (disconnects, is_observer) =
            (source.hub.users().disconnects(), self.audience.is_observer);
        let mut started = reserved.into_iter().map(|(reservation, registration)| {
            let decision = match is_observer {
                true => Decision::Made(Verdict::Allowed),
                false => reservation.decide(),
            };
            (
                source.resolve(decision, &principal),
                reservation,
                registration,
            )
        });
        let mut in_flight: VecDeque<_> = started.by_ref().take(CONCURRENT_REQUESTS).collect();
        while let Some((outcome, reservation, registration)) = in_flight.pop_front() {
            let index = self.topics.len();
            self.confirm(
                &reservation,
                registration,
                outcome.await,
                disconnects,
                access,
            )
            .map_err(|fault| (index, fault))?;
            in_flight.extend(started.next());
        }
        if let Some(id) = &self.audience.client {
            self.registrations
                .iter_mut()
                .for_each(|it| it.set_client(id));
        }
        Ok(())
    }

    /// Makes sure that this node can serve a cursor from any other.
    pub(crate) async fn prepare(&self) -> Result<(), Fault> {
        let hub = &self.connection.source.hub;
        if let Some(id) = self.audience.client.as_ref().filter(|_| hub.is_clustered()) {
            let client: Arc<str> = hub.fingerprint(id, &self.connection.principal()).into();
            for state in &self.states {
                state.client.get_or_init(|| client.clone());
            }
        }
        match self.topics.iter().any(Topic::needs_log) {
            true => hub.catch_up().await,
            false => hub.check_available(),
        }
    }

    /// Adds the reserved topic if `outcome`, requested after `disconnects` disconnects, allows it.
    fn confirm(
        &mut self,
        reservation: &Reservation,
        registration: Registration,
        outcome: Outcome,
        disconnects: usize,
        access: &Access,
    ) -> Result<(), Fault> {
        let state = match reservation.confirm(outcome.verdict, self.audience.is_observer) {
            Err(Refusal::Dropped) => return Err(Code::Disconnected.into()),
            Err(Refusal::NotPermitted) if self.has_token_for(reservation.topic(), access) => {
                let detail = "the policy denies access; a backend subscribes with `observe`";
                return Err(Fault::detailed(Code::NotPermitted, detail));
            }
            confirmed => confirmed?,
        };
        state.set_user(outcome.user.clone());
        self.topics.push(reservation.topic().clone());
        self.states.push(state);
        registration.update(outcome.user.clone(), access)?;
        self.registrations.push(registration);
        // A disconnect could not find this subscription before the endpoint had named its user.
        let users = self.connection.source.hub.users();
        match outcome
            .user
            .is_some_and(|it| users.was_disconnected(&it, disconnects))
        {
            true => Err(Refusal::Undecided.into()),
            false => Ok(()),
        }
    }

    fn has_token_for(&self, topic: &Topic, access: &Access) -> bool {
        let channel = topic.declaration().name();
        Grant::of_token(&self.connection.principal(), channel, access) > Grant::None
    }

    fn reader(&self, mut watch: Watch) -> Box<dyn Reader> {
        watch.audience = self.audience.clone();
        Box::new(watch)
    }

    /// The frames that list the members of `topic` when the subscription starts.
    fn first_roster(&self, topic: &Topic, roster: &Roster) -> Vec<Bytes> {
        if let Some(codec) = self.audience.codec {
            return vec![(codec.roster)(topic, roster)];
        }
        let mut frames = roster_frames(&self.connection.source.hub, topic, roster, &self.audience);
        if !self.audience.is_observer {
            for frame in &mut frames {
                let mut json = frame.to_vec();
                add_member(&mut json, "self", self.connection.socket.session());
                *frame = json.into();
            }
        }
        frames
    }

    /// Calls the authorisation endpoint of the topic `index` again, if it has one.
    fn ask_again(&self, index: usize) -> Option<BoxFuture<Settled>> {
        let (connection, state) = (self.connection.clone(), self.states[index].clone());
        let question = connection.socket.recheck_topic(&self.topics[index]).err()?;
        if state.unanswered.fetch_add(1, Ordering::Relaxed) >= UNANSWERED_MAX {
            connection.socket.settle(&question, Verdict::Undecided);
        }
        let environment = &connection.source.environment;
        let outcome = environment.ask(question.clone(), Principal::clone(&connection.principal()));
        Some(Box::pin(async move {
            let outcome = outcome.await;
            let settled = connection.socket.settle(&question, outcome.verdict);
            state.unanswered.store(0, Ordering::Relaxed);
            let is_current = outcome.verdict == Verdict::Allowed && settled != Settled::Stale;
            if is_current {
                let has_changed = state.user() != outcome.user;
                state.set_user(outcome.user);
                if has_changed {
                    connection.socket.enter_all(connection.now());
                }
            }
            settled
        }))
    }
}

impl Subscription for Membership {
    fn share_key(&self) -> ShareKey {
        let scopes = self.topics.iter().map(Topic::scope);
        // A cohort's reader ends when one of its declarations is retired.
        let newest = self
            .topics
            .iter()
            .map(|topic| topic.declaration().id())
            .max();
        let mut key = ShareKey::new(scopes, (self.audience.is_observer, newest));
        key.min_gap = self.min_gap;
        key
    }

    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        let (socket, now) = (&self.connection.socket, self.connection.now());
        let memberships = (&self.topics[..], &self.states[..]);
        let entered = socket.enter(memberships, since.cursor(), self.last, outlet, now);
        let is_malformed = *since == Since::Malformed;
        let gaps = entered.incomplete.iter();
        let mut snapshots = Vec::from_iter(gaps.map(|scope| gap_of(*scope, &entered.cursor)));
        for (scope, roster) in entered.rosters.iter().enumerate() {
            let Some(roster) = roster else { continue };
            for data in self.first_roster(&self.topics[scope], roster) {
                let kind = PRESENCE;
                snapshots.push(Snapshot { kind, data, scope });
            }
        }
        let start = source::Start {
            cursor: entered.cursor,
            gap: match entered.start {
                Start::Gap(reason) => Some(reason),
                Start::Fresh | Start::Resumed => is_malformed.then_some(GapReason::Malformed),
            },
            is_resumed: entered.start == Start::Resumed,
            snapshots,
        };
        (self.reader(entered.watch), start)
    }

    fn open_shared(&self, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        let hub = &self.connection.source.hub;
        let mut watch = Watch::resume(hub, &self.topics, &[], &hub.head(), outlet);
        watch.audience = Audience {
            client: None,
            ..self.audience
        };
        Box::new(watch)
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
        let hub = &self.connection.source.hub;
        let cohort = prefetched.and_then(|reader| reader.downcast_ref::<Watch>());
        let (backlog, end) = cohort
            .and_then(|cohort| cohort.prefetched_after(after))
            .unwrap_or_else(|| (VecDeque::new(), after.clone()));
        let mut watch = Watch::resume(hub, &self.topics, &self.states, &end, outlet);
        watch.prepend(after, backlog);
        // After a loss the cohort's reader sends a roster, which cannot be replayed from the feed.
        if hub.has_loss_since(after) {
            watch.repeat_rosters();
        }
        let start = source::Start::new(&Since::Head, after.clone(), None);
        (self.reader(watch), start)
    }

    fn reauthorize(&self, access: &Access) -> Recheck {
        let (socket, principal) = (&self.connection.socket, self.connection.principal());
        for (topic, state) in self.topics.iter().zip(&self.states) {
            // An authorisation endpoint is called by `revalidate` instead.
            let _ = socket.recheck_topic(topic);
            let grant = || Grant::of(&principal, topic.declaration().name(), access);
            if state.is_observer && !state.has_ended() && grant() == Grant::None {
                socket.leave(topic);
            }
        }
        let end_codes = || self.states.iter().filter_map(|it| it.end_code());
        match end_codes().find(|it| *it != Code::Disconnected) {
            Some(code) => return Recheck::End(code),
            // Its own reader delivers the events before the disconnect, and then ends it.
            None if end_codes().next().is_some() => return Recheck::Suspend,
            None => {}
        }
        if self.topics.iter().any(Topic::is_retired) {
            return Recheck::End(Code::PolicyUndecided);
        }
        if let Err(fault) = self.connection.source.hub.check_available() {
            return Recheck::End(fault.code);
        }
        let mut entries = self.registrations.iter().zip(&self.states);
        match entries.try_for_each(|(entry, state)| entry.update(state.user(), access)) {
            Ok(()) if self.states.iter().any(|it| it.is_suspended()) => Recheck::Suspend,
            result => result.into(),
        }
    }

    fn change_principal(&self, principal: &Principal, _: &Access) -> Replacement {
        self.connection.identify(principal);
        Ok(None)
    }

    fn revalidate(&self) -> Option<BoxFuture<()>> {
        let mut requests: Vec<_> = (0..self.topics.len())
            .filter_map(|it| self.ask_again(it))
            .collect();
        if requests.is_empty() {
            return None;
        }
        Some(Box::pin(std::future::poll_fn(move |cx| {
            let mut has_ended = false;
            requests.retain_mut(|request| {
                let poll = request.as_mut().poll(cx);
                has_ended |= poll == Poll::Ready(Settled::Ended);
                poll.is_pending()
            });
            match has_ended || requests.is_empty() {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })))
    }

    fn catch_up_url(&self, scope: usize) -> Option<String> {
        self.topics[scope].catch_up()
    }

    fn skips(&self, batch: &Batch) -> bool {
        self.audience
            .client
            .iter()
            .any(|id| batch.excluded.contains(id))
            || self.states.iter().any(|it| it.has_ended())
    }

    fn ended_scopes(&self) -> Vec<(usize, Code)> {
        let states = self.states.iter().enumerate();
        let ended = states.filter_map(|(scope, state)| Some((scope, state.end_code()?)));
        // Otherwise the closing record says the same.
        ended
            .filter(|(_, code)| self.topics.len() > 1 || *code == Code::Disconnected)
            .collect()
    }

    fn has_lease(&self) -> bool {
        let has_presence = |topic: &Topic| topic.declaration().has_presence();
        !self.audience.is_observer && self.topics.iter().any(has_presence)
    }

    fn renew_lease(&self) {
        self.connection.socket.beat(self.connection.now());
    }
}

/// A gap for one scope of a stream whose other scopes resume. It has the cursor at which the stream
/// starts, so that it skips nothing of their replay.
fn gap_of(scope: usize, start: &Cursor) -> Snapshot {
    let gap = NoticeRecord::Gap {
        cursor: Some(start),
        reason: Some(GapReason::Hole),
        delay_ms: None,
        catch_up: None,
        scope: None,
    };
    let mut json = Vec::new();
    gap.encode_into(&mut json);
    Snapshot {
        kind: "gap",
        data: json.into(),
        scope,
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        for (topic, state) in self.topics.iter().zip(&self.states) {
            if !state.has_ended() {
                self.connection.socket.leave(topic);
            }
        }
    }
}
