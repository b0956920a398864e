//! Takes back the results of a round, and publishes each at a position where it holds.

use std::sync::Arc;
use std::time::{Duration, Instant};

use database::identity::Digest;
use database::{Error, Visibility};

use super::failure::is_outage;
use super::instance::{Effect, OUTDATED_VERDICTS_MAX};
use super::recordings::SnapshotExtent;
use super::{Matcher, SMALL_BYTES_MAX, get};
use crate::observer::{Event, Role};
use crate::results::output::Loaded;
use crate::results::record::Record;
use crate::routing::{Id, Listing};
use crate::scheduling::{Logged, Purpose, Read, Round, Speed, Tracing, first_to_replay};

/// Under constant writes, a result pauses for as long as its read took, and at least this long.
const REREAD_PAUSE_MIN: Duration = Duration::from_millis(10);

/// The position at which a result equals the database.
#[derive(Clone, Copy, Debug)]
pub(super) struct Version {
    pub(super) seq: u64,
    /// True if a later commit affects it.
    pub(super) is_stale: bool,
}

impl Matcher {
    /// The commits since `round` began, for [`Round::start`]. `None` if its stream has ended.
    pub fn commits_since(&self, round: &Round) -> Option<Vec<Logged>> {
        self.recent.since(round.number)
    }

    /// Publishes the results of a round, or queues them again. `outcome` has the round's snapshot,
    /// and how long its statements took.
    pub fn finish_round(
        &mut self,
        round: Round,
        outcome: &Result<(Visibility, Duration), Error>,
        now: Instant,
    ) {
        let began_at = self.recent.began_at(round.number);
        let Some((began_at, commits)) = began_at.zip(self.recent.end(round.number)) else {
            return;
        };
        self.record_round(&round, now);
        let count = round.reads.len();
        let target = round.duration_target();
        let restored = round.restored.into_iter();
        self.restored
            .extend(restored.filter(|(id, _)| self.instances.contains_key(id)));
        match outcome {
            Ok((_, duration)) => self.queue.record(&round.lane, count, *duration, target),
            Err(Error::Timeout | Error::TooLarge) => {
                self.queue.record(&round.lane, count, Duration::MAX, target)
            }
            Err(_) => {}
        }
        let has_listing_failed = self.finish_listings(round.listings, outcome, &commits);
        let is_culprit = count == 1 && !has_listing_failed;
        let snapshot = outcome.as_ref().ok().map(|(visibility, _)| visibility);
        let extent = SnapshotExtent::new(began_at, &commits, snapshot);
        let elapsed = outcome
            .as_ref()
            .map_or(round.elapsed, |(_, duration)| *duration);
        let duration = elapsed / count as u32;
        for mut read in round.reads {
            let id = read.id;
            self.charge(&read, duration, now);
            self.end_check(&read, duration, now);
            match (read.error.take(), outcome) {
                // Its query was retired during the read.
                _ if !self.instances.contains_key(&id) => {
                    read.contents.read_set.unregister(id, &mut self.index)
                }
                (_, Err(error)) => self.read_failed(read, error, is_culprit, now),
                _ if read.must_run_alone() => self.read_failed(read, &Error::TooLarge, false, now),
                (Some(error), _) => self.read_failed(read, &error, true, now),
                (None, Ok((visibility, _))) => {
                    // The next read does not repeat the listing.
                    let duration = duration.saturating_sub(read.listing_time);
                    let has_missed_write = self.judge_check(&mut read);
                    self.judge_window_check(&mut read);
                    let whole_at = read.began_at.filter(|_| read.is_whole);
                    self.account(&read, duration, now);
                    read.included_to = extent.last;
                    read.polled_at = read.polled_at.map(|_| match visibility {
                        Visibility::UpTo(seq) | Visibility::Between { lower: seq, .. } => *seq,
                        // Later commits to polled tables have no ID by which to find them.
                        Visibility::Transactions { .. } => began_at,
                    });
                    let version = self.finish_and_record_read(read, visibility, &commits, now);
                    self.schedule_check(id, whole_at);
                    self.schedule_next_read(id, version, duration, now);
                    if has_missed_write {
                        self.repair_recorded(id);
                    }
                }
            }
        }
        self.confirm_visible(extent.complete_to);
        self.shed_after_growth();
    }

    /// Follows a read that has taken `duration`, and has left its result at `version`.
    fn schedule_next_read(&mut self, id: Id, version: Version, duration: Duration, now: Instant) {
        if self.awaited.get(&id).is_some_and(|seq| *seq <= version.seq) {
            self.awaited.remove(&id);
        }
        let instance = &self.instances[&id];
        if instance.polling.is_some() && instance.cause.is_none() {
            self.finish_poll(id, version, now);
        } else if version.is_stale {
            self.enqueue_at(id, now + REREAD_PAUSE_MIN.max(duration));
        }
    }

    /// Stores the digests that a round has listed. Returns true if listing them has failed it.
    fn finish_listings(
        &mut self,
        listings: Vec<Listing>,
        outcome: &Result<(Visibility, Duration), Error>,
        commits: &[Logged],
    ) -> bool {
        let head = self.position();
        let mut has_failed = false;
        for listing in listings {
            match outcome {
                Ok((visibility, _)) => {
                    let commits = commits.iter().map(|logged| &*logged.commit);
                    let later = commits.filter(|next| !visibility.includes(next.seq, next.xid));
                    let later = Vec::from_iter(later);
                    self.index.digests.load(listing, &later, head);
                }
                Err(error) if is_outage(error) => {}
                Err(_) => {
                    self.index.digests.give_up(&listing);
                    has_failed = true;
                }
            }
        }
        has_failed
    }

    /// Sends an instance's own rows to its subscribers or, if given, `records`.
    pub(super) fn publish(&mut self, id: Id, records: Option<&[Arc<Record>]>, version: Version) {
        let Some(stream) = &self.stream else { return };
        let instance = get(&mut self.instances, id);
        instance.update_lag_after_read();
        let window = instance.window.as_ref().map(|window| window.visible());
        let own = instance
            .contents
            .as_ref()
            .map(|contents| &contents.rows.records[..]);
        let identity = instance.query.generation.get().map(|generation| {
            Digest::new()
                .string(generation)
                .bytes(&instance.resume_id)
                .finish()
        });
        let applied = instance.output.load(Loaded {
            identity,
            // Only an incremental result has one order, and knows its rows at every position.
            is_exact: instance.query.plan.window.is_ok() && instance.polling.is_none(),
            query: &instance.query,
            database: &stream.database,
            records: records.or(window).or(own).unwrap_or_default(),
            seq: version.seq,
            is_stale: version.is_stale,
            is_grouped: instance.is_grouped,
            saved: self.restored.remove(&id),
        });
        instance.output.wake();
        self.published_changes += u64::from(applied.has_changed_rows);
        instance.is_grouped &= version.is_stale;
        let is_saved = instance.is_saved();
        if std::mem::take(&mut instance.is_new) && is_saved && instance.bytes > SMALL_BYTES_MAX {
            self.unsent.push(id);
        }
        if is_saved && applied.has_changed_history {
            self.unsaved
                .insert(instance.resume_id, (instance.output.clone(), true));
        }
        if let Some(window) = instance.window.as_mut().filter(|_| !is_saved) {
            window.record_edits();
        }
        if !version.is_stale {
            self.stale.remove(&id);
        } else if is_saved {
            self.stale.insert(id, version.seq);
        }
    }

    /// Reports a successful read, and updates the memory budget and the timers.
    fn account(&mut self, read: &Read, duration: Duration, now: Instant) {
        self.failing.remove(&read.id);
        self.note_no_lock(read.id);
        self.note_duration(&read.query, duration, now);
        let instance = get(&mut self.instances, read.id);
        instance.speed = Speed::of(duration);
        instance.update_lag_after_read();
        let observer = &instance.output.observer;
        if std::mem::take(&mut instance.runs_alone) && instance.tracing != Tracing::On {
            observer.observe(Event::Untraced);
        }
        if read.has_overflowed {
            observer.observe(Event::Overflowed);
        }
        if let Some((table, cause)) = read.unlisted {
            instance.report_unlisted(table, cause);
        }
        if read.purpose != Purpose::Update {
            observer.observe(Event::Checked);
        }
        if read.purpose == Purpose::Repair {
            observer.observe(Event::Repaired(&read.query));
        }
        self.grown_bytes += instance.footprint.resize_read(read, &self.memory);
        if let Some(interval) = read.query.refresh.filter(|_| instance.is_new) {
            self.schedule(read.id, interval, now);
        }
    }

    /// Applies the commits that a read did not include. Returns where its rows are valid.
    pub(super) fn finish_read(
        &mut self,
        mut read: Read,
        visibility: &Visibility,
        commits: &[Logged],
        now: Instant,
    ) -> Version {
        let id = read.id;
        self.compare_read(&mut read, now);
        let is_open = read.contents.is_open;
        let polled_at = read.polled_at.filter(|_| !read.query.is_recorded());
        let instance = get(&mut self.instances, id);
        let needs_all_commits = instance.load(read, &self.limits, &mut self.index);
        let first = match needs_all_commits {
            true => 0,
            false => first_to_replay(id, commits, visibility),
        };
        let window = instance.window.as_ref().filter(|_| !commits.is_empty());
        let as_read = window.map(|window| window.visible().to_vec());
        let mut version = self.replay(id, visibility, &commits[first..]);
        if let Some(seq) = polled_at.filter(|seq| *seq < version.seq) {
            version = Version {
                seq,
                is_stale: true,
            };
        }
        let is_clustered = self
            .stream
            .as_ref()
            .is_some_and(|stream| stream.is_clustered);
        let is_ahead = |logged: &Logged| {
            let commit = &logged.commit;
            commit.seq > version.seq
                && !commit.is_visible
                && visibility.includes(commit.seq, commit.xid)
        };
        let instance = get(&mut self.instances, id);
        let has_shared_epoch = is_clustered && as_read.is_some() && polled_at.is_none();
        if has_shared_epoch && commits.iter().any(is_ahead) {
            // Another server would resume this position from different rows.
        } else if instance.recorded.is_some() {
            self.set_baseline(id);
            if !version.is_stale {
                self.stale.remove(&id);
            }
        } else if instance.role == Role::Shared {
            self.publish_to_followers(id, version);
        } else if !is_open {
            self.gates.detach(id);
            self.publish(id, as_read.as_deref().filter(|_| version.is_stale), version);
        } else if version.is_stale {
            instance.outdated_verdicts += 1;
            if instance.outdated_verdicts == OUTDATED_VERDICTS_MAX {
                instance.unregister(&mut self.index);
            }
        } else {
            instance.outdated_verdicts = 0;
            self.follow(id);
        }
        version
    }

    /// Applies to a result the commits that its snapshot lacks.
    fn replay(&mut self, id: Id, visibility: &Visibility, commits: &[Logged]) -> Version {
        let mut version = Version {
            seq: self.position(),
            is_stale: false,
        };
        let instance = get(&mut self.instances, id);
        let is_missing =
            |logged: &&Logged| !visibility.includes(logged.commit.seq, logged.commit.xid);
        let mut valid_at = None;
        for logged in commits.iter().filter(is_missing) {
            let effect = instance.replay(&logged.commit, &self.limits, &mut self.index);
            valid_at = valid_at.or_else(|| (effect != Effect::None).then_some(logged.before));
            if effect == Effect::Stale {
                if !std::mem::replace(&mut version.is_stale, true) {
                    instance.note_touch(logged.commit.seq);
                }
                instance.note_cause(logged.received);
            }
        }
        // A result that is out of date is published too, or constant writes would starve it.
        match (valid_at.filter(|_| version.is_stale), visibility) {
            (Some(before), Visibility::UpTo(seq)) => version.seq = before.max(*seq),
            (Some(before), _) => version.seq = before,
            (None, _) => {}
        }
        version
    }
}
