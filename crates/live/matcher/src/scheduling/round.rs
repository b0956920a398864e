//! Reads several results of one query in one snapshot, and joins that snapshot to the stream.
//!
//! ```text
//! commit 11   makes issue 7 of a board dirty
//!             the round takes the board, which receives no changes until it is returned
//! commit 12   makes issue 8 dirty
//!             the snapshot is taken; it includes 11 and 12
//! commit 13   makes issue 9 dirty
//!             the stream has passed the snapshot, so 12 is applied, and issues 7 and 8 are read
//!             the board is returned, and 13 is applied
//! ```
//!
//! The board is then published at 12, and queued again for issue 9.
//!
//! The index still routes commits to the board meanwhile. Those before the first that reaches it
//! are not applied, or each of a round's reads would examine every commit of every tenant.
//!
//! To save a round trip, the database can run a *guess* along with the snapshot: here the statement
//! for issue 7 alone. Its rows are used only if the read then begins with exactly that statement.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use database::{Commit, ResumeId, Row, Visibility};

use super::read::{Read, SessionStatement, Tracing, group};
use crate::limits::Limits;
use crate::query::Query;
use crate::results::history::History;
use crate::routing::{Id, Listing};

/// How long a batch should take, judging by the lane's last one.
pub(super) const BATCH_DURATION: Duration = Duration::from_millis(20);

/// The same for recorded statements. A distant or busy database needs more than 20 ms for those of
/// one page, and would have to begin a transaction for each part.
const RECORDED_BATCH_DURATION: Duration = Duration::from_millis(100);

/// The reads that share one connection and one snapshot.
#[derive(Debug)]
pub struct Round {
    /// Its number in [`Recent`].
    pub(crate) number: u64,
    pub(crate) lane: Arc<str>,
    pub(crate) reads: Vec<Read>,
    /// The new instances, and where their histories may be stored.
    pub to_restore: Vec<(Id, ResumeId)>,
    /// Those histories, each with the position up to which it is complete.
    pub restored: Vec<(Id, (History, u64))>,
    /// How long its statements have run, including one that failed.
    pub elapsed: Duration,
    /// What `elapsed` was before the current step.
    step_began: Duration,
    /// The last step of a round with one read.
    pub(crate) listings: Vec<Listing>,
    /// The listings that are not needed, until that step has begun.
    listed: Option<BTreeSet<u64>>,
    /// The numbers of reads and statements that each [`group`] has in the current step.
    groups: Vec<(usize, usize)>,
}

impl Round {
    pub(crate) const fn new(
        number: u64,
        lane: Arc<str>,
        reads: Vec<Read>,
        to_restore: Vec<(Id, ResumeId)>,
        listed: BTreeSet<u64>,
    ) -> Self {
        Self {
            number,
            lane,
            reads,
            to_restore,
            restored: Vec::new(),
            elapsed: Duration::ZERO,
            step_began: Duration::ZERO,
            listings: Vec::new(),
            listed: Some(listed),
            groups: Vec::new(),
        }
    }

    /// The query, if the round reads a single result.
    pub fn only_query(&self) -> Option<&Query> {
        let [read] = &self.reads[..] else { return None };
        Some(&read.query)
    }

    /// The statements with which the reads begin, unless the snapshot has commits that they lack.
    pub fn guess(&mut self, limits: &Limits) -> Vec<SessionStatement> {
        self.reads.iter_mut().for_each(Read::guess_start);
        self.current_statements(limits)
    }

    /// Applies those of the commits since the round began that its snapshot includes.
    pub fn start(&mut self, commits: &[Logged], visibility: &Visibility) {
        let is_batched = self.reads.len() > 1;
        for read in &mut self.reads {
            read.is_batched = is_batched;
            let read_set = &mut read.contents.read_set;
            let first = first_to_replay(read.id, commits, visibility);
            for Logged { before, commit, .. } in &commits[first..] {
                if visibility.includes(commit.seq, commit.xid) {
                    read_set.replay(commit);
                } else if visibility.may_include(*before, commit) && read_set.concerns(commit) {
                    // MySQL's commit is uncertain, or SQLite's is the net effect of transactions on
                    // both sides of the snapshot, which can have rows that no change shows.
                    read_set.invalidate_within(commit);
                }
            }
            read.start();
        }
    }

    /// Takes the [`data_version`](database::ReadTransaction::data_version) of its snapshot.
    pub fn set_data_version(&mut self, version: Option<u64>) {
        let polls = self
            .reads
            .iter_mut()
            .filter(|read| read.polled_at.is_some());
        for read in polls {
            read.data_version = version;
        }
    }

    /// Right after [`start`](Self::start), takes the `results` that the [`guess`](Self::guess) has
    /// in the round's snapshot. Returns the number of reads for which it was wrong.
    pub fn adopt(
        &mut self,
        mut guess: &[SessionStatement],
        results: Vec<Vec<Row>>,
        limits: &Limits,
    ) -> usize {
        let mut wrong_count = 0;
        self.load(results.into_iter(), limits, |reads, count| {
            let own = guess.split_off(..count).unwrap_or_default();
            let is_right =
                group::all(reads).count() == 1 && own == group::statements(reads, limits);
            wrong_count += if is_right { 0 } else { reads.len() };
            is_right
        });
        wrong_count
    }

    /// The statements of the next round trip. There are none once every read is complete.
    pub fn statements(&mut self, limits: &Limits) -> Vec<SessionStatement> {
        let mut all = self.current_statements(limits);
        if all.is_empty()
            && let [read] = &self.reads[..]
            && read.error.is_none()
            && read.polled_at.is_none()
            && read.contents.tracing == Tracing::On
            && let Some(mut listed) = self.listed.take()
        {
            let listings = read.contents.read_set.listings();
            let needed = listings.filter(|listing| listed.insert(listing.id()));
            self.listings = needed.collect();
            let statements = self.listings.iter().map(Listing::statement);
            all.extend(statements.map(|statement| (None, statement)));
        }
        all
    }

    /// Takes the rows of those statements.
    pub fn advance(&mut self, results: Vec<Vec<Row>>, limits: &Limits) {
        let mut results = results.into_iter();
        for (listing, rows) in self.listings.iter_mut().zip(results.by_ref()) {
            listing.rows = rows;
        }
        self.load(results, limits, |_, _| true);
    }

    /// How long it should take, if its lane has more work.
    pub(crate) fn duration_target(&self) -> Duration {
        if self.reads.iter().all(|read| read.query.is_recorded()) {
            RECORDED_BATCH_DURATION
        } else {
            BATCH_DURATION
        }
    }

    fn current_statements(&mut self, limits: &Limits) -> Vec<SessionStatement> {
        let mut all = Vec::new();
        self.groups.clear();
        for reads in group::all(&self.reads) {
            let statements = group::statements(reads, limits);
            self.groups.push((reads.len(), statements.len()));
            all.extend(statements);
        }
        all
    }

    /// Passes its results to each group for which `are_valid`, given their number, returns true.
    fn load(
        &mut self,
        mut results: impl Iterator<Item = Vec<Row>>,
        limits: &Limits,
        mut are_valid: impl FnMut(&[Read], usize) -> bool,
    ) {
        let step_began = std::mem::replace(&mut self.step_began, self.elapsed);
        let duration = self.elapsed.saturating_sub(step_began) / self.reads.len() as u32;
        let mut rest = &mut self.reads[..];
        for &(len, count) in &self.groups {
            let reads = rest.split_off_mut(..len).unwrap_or_default();
            let own = results.by_ref().take(count).collect();
            if are_valid(reads, count) {
                group::advance(reads, own, duration, limits);
            }
        }
    }
}

/// A commit, and the position before it.
#[derive(Clone, Debug)]
pub struct Logged {
    pub(crate) before: u64,
    pub(crate) commit: Arc<Commit>,
    pub(crate) received: Instant,
    /// The instances that were being read when the commit was routed to them.
    routed_to: Box<[Id]>,
}

/// The index of the first commit that can affect the read set with which the read of `id` began.
///
/// Routing knows nothing of the rows that a snapshot has from within a commit.
pub(crate) fn first_to_replay(id: Id, commits: &[Logged], visibility: &Visibility) -> usize {
    let is_partly_included = |Logged { before, commit, .. }: &Logged| {
        !visibility.includes(commit.seq, commit.xid) && visibility.may_include(*before, commit)
    };
    let can_affect = |logged: &Logged| logged.routed_to.contains(&id) || is_partly_included(logged);
    commits.iter().position(can_affect).unwrap_or(commits.len())
}

/// The commits since the oldest running round began.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    /// The position at which each running round began, by its number.
    rounds: BTreeMap<u64, u64>,
    last_number: u64,
    commits: VecDeque<Logged>,
    bytes: usize,
}

impl Recent {
    /// Starts keeping the commits after `head`, and returns the round's number.
    pub(crate) fn begin(&mut self, head: u64) -> u64 {
        self.last_number += 1;
        self.rounds.insert(self.last_number, head);
        self.last_number
    }

    /// Beyond `bytes_max`, it keeps only which tables have changed.
    pub(crate) fn push(
        &mut self,
        before: u64,
        mut commit: Commit,
        routed_to: Vec<Id>,
        received: Instant,
        bytes_max: usize,
    ) {
        if self.rounds.is_empty() {
            return;
        }
        if self.bytes > bytes_max {
            commit.patterns.clear();
            let changes = std::mem::take(&mut commit.changes);
            commit
                .invalidated
                .extend(changes.iter().map(|change| change.table));
        }
        self.bytes += commit.bytes();
        self.commits.push_back(Logged {
            before,
            commit: commit.into(),
            received,
            routed_to: routed_to.into(),
        });
    }

    /// The position at which a round began, unless its stream has ended.
    pub(crate) fn began_at(&self, number: u64) -> Option<u64> {
        self.rounds.get(&number).copied()
    }

    /// The commits since a round began, unless its stream has ended.
    pub(crate) fn since(&self, number: u64) -> Option<Vec<Logged>> {
        let from = self.began_at(number)?;
        let first = self
            .commits
            .partition_point(|logged| logged.commit.seq <= from);
        Some(self.commits.range(first..).cloned().collect())
    }

    /// Like [`since`](Self::since), for the last time.
    pub(crate) fn end(&mut self, number: u64) -> Option<Vec<Logged>> {
        let commits = self.since(number);
        self.rounds.remove(&number);
        let oldest = self.rounds.values().copied().min().unwrap_or(u64::MAX);
        while let Some(logged) = self
            .commits
            .pop_front_if(|logged| logged.commit.seq <= oldest)
        {
            self.bytes -= logged.commit.bytes();
        }
        commits
    }

    /// Voids the running rounds.
    pub(crate) fn clear(&mut self) {
        *self = Self {
            last_number: self.last_number,
            ..Self::default()
        };
    }
}
