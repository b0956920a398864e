//! Live delivery: read a cohort's batch once, encode it once and send it to every member.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gate::{Key, Slab};
use source::{Batch, Kind, ReadStatus};
use sync::frames::encode;
use wire::{Cursor, Seq};

use crate::client::Client;
use crate::connection::{Connection, Sent};
use crate::connections::Peer;
use crate::metrics::FrameKind;
use crate::subscriber::Tables;
use crate::watches::Member;
use crate::writer::{SOCKETS_PER_CALL, Writer};

/// Frames for one cohort before the others have their turn.
const FRAMES_PER_TURN: usize = 32;

/// A cohort of up to this many members shares a system call with other cohorts.
const SMALL_COHORT: usize = 16;

/// System calls between two yields. A yield wakes another thread, which competes with the readers.
const CALLS_PER_TURN: usize = 8;

/// After a gap, refetches are spread over one millisecond per member, up to this many.
const REFETCH_SPREAD_MAX_MS: usize = 10_000;

/// An item that reports a state, and does not move the position. It is alone in its batch.
const BEAT: Kind = Kind::Frame("beat");

/// Sends to cohorts.
pub(crate) struct Broadcaster {
    writer: Writer,
    batch: Batch,
    /// Connections that were given a frame for [`Self::send_postponed`].
    postponed: Vec<Key>,
    /// Their frames, while they are being sent.
    frames: Vec<(Key, Bytes)>,
    /// Members that did not accept the last frame.
    behind: Vec<Member>,
    /// Connections that the worker must poll next, because they are blocked, broken or have output.
    pub(crate) unsettled: Vec<Key>,
    /// Connections that the worker must remove, because a postponed frame could not be written.
    pub(crate) broken: Vec<Key>,
    /// Connections that are due the positions of their watches, after a grouped batch.
    pub(crate) grouped: BTreeSet<Key>,
}

impl Broadcaster {
    pub(crate) fn new() -> Self {
        Self {
            writer: Writer::new(),
            batch: Batch::default(),
            postponed: Vec::new(),
            frames: Vec::new(),
            behind: Vec::new(),
            unsettled: Vec::new(),
            broken: Vec::new(),
            grouped: BTreeSet::new(),
        }
    }

    /// Delivers what is available to the cohort `key`, up to a turn's worth.
    pub(crate) async fn deliver(&mut self, key: Key, tables: &mut Tables) {
        for _ in 0..FRAMES_PER_TURN {
            let Some(cohort) = tables.watches.cohorts.get_mut(key) else {
                return;
            };
            let min_gap = cohort.encoder.key.min_gap;
            if !min_gap.is_zero() && cohort.last_batch.elapsed() < min_gap {
                cohort.reader.prefetch();
                let at = cohort.last_batch + min_gap;
                return tables.watches.set_timer(key, at);
            }
            let before = cohort.reader.position();
            let mut frame = Vec::new();
            let status = cohort.encoder.read(
                &mut *cohort.reader,
                &tables.shared,
                &mut self.batch,
                &mut frame,
            );
            if self.batch.is_selective {
                let (members, watches) =
                    (&tables.watches.cohorts[key].members, &tables.watches.slab);
                let skips =
                    |member: &&Member| watches[member.watch].subscription.skips(&self.batch);
                self.behind.extend(members.iter().filter(skips));
                self.detach_behind(&before, tables);
            }
            self.send_batch(key, &frame.into(), &before, tables).await;
            // A backlog of several batches counts as one delivery.
            if status != ReadStatus::More && self.batch.span().is_some() {
                let cohort = &mut tables.watches.cohorts[key];
                cohort.last_batch = cohort.last_sent;
            }
            match status {
                ReadStatus::Idle => return,
                ReadStatus::More => {}
                ReadStatus::Gap(..) | ReadStatus::Ended(_) => {
                    self.notify(key, &status, &before, tables)
                }
                ReadStatus::Denied(_) | ReadStatus::Finished | ReadStatus::Closed => {
                    return self.notify(key, &status, &before, tables);
                }
            }
        }
        tables.watches.defer(key);
    }

    /// Delivers what was held back, and sends a heartbeat if the cohort has been silent.
    pub(crate) async fn handle_timer(&mut self, key: Key, tables: &mut Tables) {
        self.deliver(key, tables).await;
        let Some(cohort) = tables.watches.cohorts.get_mut(key) else {
            return;
        };
        let encoder = &cohort.encoder;
        if Instant::now() >= cohort.next_heartbeat(&tables.shared) {
            let cursor = cohort.reader.position();
            let beat = encode(|out| encoder.format.beat(&encoder.key.scopes, &cursor, out));
            let is_due = |member: &Member| member.joined_at <= cursor.seq;
            self.send(key, &beat.into(), FrameKind::Beat, is_due, tables)
                .await;
            // A member does not fall behind by missing a heartbeat.
            let behind = self.behind.drain(..).map(|member| member.connection);
            self.unsettled.extend(behind);
        }
        let at = tables.watches.cohorts[key].next_heartbeat(&tables.shared);
        tables.watches.set_timer(key, at);
    }

    /// Sends the current batch, which follows `before`, and detaches the members it did not reach.
    async fn send_batch(&mut self, key: Key, frame: &Bytes, before: &Cursor, tables: &mut Tables) {
        if self.batch.is_grouped || self.batch.stalled_at.is_some() {
            self.schedule_positions(key, tables);
        }
        let Some((first, last)) = self.batch.span().map(|(first, last)| (first, last.seq)) else {
            return;
        };
        if self.batch.iter().any(|item| item.kind == BEAT) {
            return self.send_beat(key, frame, last, before, tables).await;
        }
        let is_due = |member: &Member| member.joined_at < first;
        self.send(key, frame, FrameKind::Changes, is_due, tables)
            .await;
        let has_part = |member: &&Member| (first..last).contains(&member.joined_at);
        let cohort = &tables.watches.cohorts[key];
        self.behind.extend(cohort.members.iter().filter(has_part));
        self.detach_behind(before, tables);
    }

    /// Sends a source's own heartbeat at `seq`. Unlike ours it has news, so a member that is ahead
    /// of it or blocked must ask the source again.
    async fn send_beat(
        &mut self,
        key: Key,
        frame: &Bytes,
        seq: Seq,
        before: &Cursor,
        tables: &mut Tables,
    ) {
        let is_due = |member: &Member| member.joined_at <= seq;
        self.send(key, frame, FrameKind::Beat, is_due, tables).await;
        let members = tables.watches.cohorts[key].members.iter();
        self.behind.extend(members.filter(|member| !is_due(member)));
        self.detach_behind(before, tables);
    }

    /// Finds the members that have received one part of a change, and wait for the others.
    fn schedule_positions(&mut self, key: Key, tables: &mut Tables) {
        let span = self.batch.span().filter(|_| self.batch.is_grouped);
        let part = span.map(|(_, last)| last.seq);
        let cohort = &mut tables.watches.cohorts[key];
        let position = cohort.reader.position().seq;
        cohort.progress.record(&self.batch, position);
        for member in &cohort.members {
            let peer = tables.connections.slab[member.connection].state_mut();
            peer.grouped_seq = peer.grouped_seq.max(part.unwrap_or_default());
            let was_behind = self
                .batch
                .stalled_at
                .is_some_and(|seq| seq < peer.grouped_seq);
            if peer.watches.len() > 1 && (part.is_some() || was_behind) {
                self.grouped.insert(member.connection);
            }
        }
    }

    /// Moves the members in `behind` to their own readers, which continue after `before`.
    fn detach_behind(&mut self, before: &Cursor, tables: &mut Tables) {
        for member in self.behind.drain(..) {
            if let Some(mut subscriber) = tables.subscriber(member.connection) {
                let after = Cursor::new(before.epoch.clone(), before.seq.max(member.joined_at));
                subscriber.detach(member.watch, &after);
                self.unsettled.push(member.connection);
            }
        }
    }

    /// Sends `frame` to each member that passes `is_due`, up to 128 sockets per system call.
    async fn send(
        &mut self,
        key: Key,
        frame: &Bytes,
        kind: FrameKind,
        is_due: impl Fn(&Member) -> bool,
        tables: &mut Tables,
    ) {
        let (cohort, now) = (&mut tables.watches.cohorts[key], Instant::now());
        cohort.last_sent = now;
        if frame.is_empty() {
            return;
        }
        let (connections, mut copies) = (&mut tables.connections.slab, 0);
        let is_small = cohort.members.len() <= SMALL_COHORT;
        if !is_small || self.postponed.len() + cohort.members.len() > SOCKETS_PER_CALL.into() {
            self.send_postponed(connections);
        }
        for (round, members) in cohort.members.chunks(SOCKETS_PER_CALL.into()).enumerate() {
            if round > 0 && round % CALLS_PER_TURN == 0 {
                tokio::task::yield_now().await;
            }
            let due = members.iter().filter(|member| is_due(member));
            if is_small
                && due
                    .clone()
                    .all(|it| connections[it.connection].can_postpone())
            {
                for member in due {
                    connections[member.connection].postpone(frame);
                    self.postponed.push(member.connection);
                    copies += 1;
                }
                continue;
            }
            // A connection has at most one member in a cohort.
            let sends = due.map(|member| (member.connection, frame, member));
            self.writer
                .send(sends, connections, now, |member, connection, sent| {
                    match sent {
                        Sent::Accepted if connection.is_blocked() => {
                            self.unsettled.push(member.connection)
                        }
                        Sent::Accepted => {}
                        Sent::Blocked | Sent::Gone if connection.is_closing() => {}
                        Sent::Blocked | Sent::Gone => self.behind.push(*member),
                    }
                    copies += u64::from(sent == Sent::Accepted);
                });
        }
        let transport = cohort.encoder.format.name();
        tables.shared.metrics.sent(transport, kind, copies);
    }

    /// Sends the frames of small cohorts together. The worker must call this before it waits.
    pub(crate) fn send_postponed(&mut self, connections: &mut Slab<Connection<Peer>>) {
        for key in self.postponed.drain(..) {
            match connections
                .get_mut(key)
                .and_then(Connection::take_postponed)
            {
                Some(frame) => self.frames.push((key, frame)),
                None => self.unsettled.push(key),
            }
        }
        let sends = self.frames.iter().map(|(key, frame)| (*key, frame, *key));
        let now = Instant::now();
        self.writer
            .send(sends, connections, now, |key, connection, sent| {
                if sent != Sent::Accepted {
                    // Its cohort has moved on, so only a reconnect can recover the frame.
                    connection.close();
                    self.broken.push(key);
                } else if connection.is_blocked() {
                    self.unsettled.push(key);
                }
            });
        self.frames.clear();
    }

    /// Applies a gap or an end to each member that has not passed it on its own reader.
    fn notify(&mut self, key: Key, status: &ReadStatus, before: &Cursor, tables: &mut Tables) {
        let cursor = match status {
            ReadStatus::Gap(_, cursor) | ReadStatus::Ended(cursor) => Some(cursor),
            _ => None,
        };
        let members = &mut tables.watches.cohorts[key].members;
        let window = Duration::from_millis(members.len().min(REFETCH_SPREAD_MAX_MS) as u64);
        for member in members {
            match cursor {
                Some(at) if at.epoch == before.epoch && member.joined_at >= at.seq => continue,
                // Its position may belong to the previous epoch.
                Some(_) => member.joined_at = Seq::ZERO,
                None => {}
            }
            self.behind.push(*member);
        }
        for member in self.behind.drain(..) {
            if let Some(mut client) = tables.subscriber(member.connection).map(Client) {
                // A restored database can be at an earlier position.
                client.0.connection.state_mut().grouped_seq = Seq::ZERO;
                client.handle_status(member.watch, status, window);
                // Otherwise further gaps would pile up in its outbox.
                if let Some(cursor) = cursor.filter(|_| client.0.connection.is_blocked()) {
                    client.0.detach(member.watch, cursor);
                }
                self.unsettled.push(member.connection);
            }
        }
    }
}
