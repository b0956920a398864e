//! Executes the steps of one schedule. It uses the matcher as the `rows` crate does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use database::{Error, Polled, ResumeId, Saved, Visibility};

use super::database::{Database, Snapshot, Sqlite};
use super::recordings::{Outcome, Page};
use super::schedule::{Failure, Schedule, Step};
use super::subscriber::{Subscriber, Truth};
use super::workload::PLANNED;
use super::{Costs, Tally};
use crate::{Event, History, Limits, Matcher, Observer, Round, Work, fault};

/// Without further commits, all work ends within this many rounds of each result.
const SETTLE_PASSES_MAX: usize = 20;

/// Without further commits, one refetch can still start before the last of them. The next cannot.
const SETTLE_REFETCHES_MAX: usize = 2;

/// What a round's statements are said to take, which sets the size of batches.
const READ_DURATION: Duration = Duration::from_millis(1);

/// The parts of a statement that show which rare step it belongs to.
const MARKS: [(&str, Outcome); 2] = [
    (") > (?", Outcome::ContinuedListing),
    (") OR (", Outcome::JointTrace),
];

pub(super) struct Run<'a> {
    schedule: &'a Schedule,
    sqlite: &'a mut Sqlite,
    costs: &'a mut Costs,
    limits: Limits,
    matcher: Matcher,
    database: Database,
    polled: Polled,
    now: Instant,
    rounds: Vec<Running>,
    subscribers: Vec<Subscriber>,
    pages: BTreeMap<usize, Page>,
    tally: Tally,
    store: BTreeMap<ResumeId, Saved>,
    repairs: Arc<Repairs>,
    /// True once a round or the stream has failed, after which a subscription may end.
    has_failures: bool,
}

struct Running {
    lane: Arc<str>,
    round: Round,
    stage: Stage,
}

enum Stage {
    /// Its snapshot must include the commits up to this position.
    Dispatched(u64),
    /// It waits for the stream to pass its snapshot.
    Waiting(Snapshot),
    Reading(Snapshot),
}

/// True once the sampling check has found a difference.
#[derive(Debug, Default)]
struct Repairs(AtomicBool);

impl Observer for Repairs {
    fn observe(&self, event: Event<'_>) {
        self.0
            .fetch_or(matches!(event, Event::Repaired(_)), Ordering::Relaxed);
    }
}

impl<'a> Run<'a> {
    pub(super) fn new(
        schedule: &'a Schedule,
        sqlite: &'a mut Sqlite,
        costs: &'a mut Costs,
    ) -> Self {
        let mut limits = Limits::default();
        limits.database.connections = schedule.setup.connections;
        limits.database.transaction_bytes = schedule.setup.transaction_bytes;
        limits.read_budget = schedule.setup.read_budget;
        Self {
            schedule,
            sqlite,
            costs,
            matcher: Matcher::new(limits.clone()),
            limits,
            database: Database::new(schedule.setup.stream),
            polled: Polled::default(),
            now: Instant::now(),
            rounds: Vec::new(),
            subscribers: Vec::new(),
            pages: BTreeMap::new(),
            tally: Tally::new(),
            store: BTreeMap::new(),
            repairs: Arc::default(),
            has_failures: false,
        }
    }

    pub(super) fn execute(mut self) -> Result<Tally, String> {
        self.start_stream();
        for step in &self.schedule.steps {
            self.step(step)?;
            self.verify()?;
        }
        self.settle()?;
        Ok(self.tally)
    }

    fn step(&mut self, step: &Step) -> Result<(), String> {
        let round = |number: &usize| number.checked_rem(self.rounds.len());
        let subscriber = |number: &usize| number.checked_rem(self.subscribers.len());
        match step {
            Step::Commit {
                writes,
                is_listed,
                is_visible,
            } => self.database.commit(writes, *is_listed, *is_visible),
            Step::Undo {
                is_listed,
                is_visible,
            } => self.database.undo(*is_listed, *is_visible),
            Step::Reveal(number) => self.database.reveal(*number),
            Step::Deliver(count) => self.deliver(self.database.delivered + *count as u64)?,
            Step::ToggleStream if self.matcher.is_running() => {
                self.has_failures = true;
                self.matcher.stop();
            }
            Step::ToggleStream => self.start_stream(),
            Step::Migrate(kept) => self.migrate(*kept),
            Step::Poll(tables) => self.set_polled(tables.as_deref()),
            Step::Hurry(number) if let Some(index) = subscriber(number) => {
                if let Some(output) = &self.subscribers[index].output {
                    self.matcher.hurry(output.id, self.database.delivered);
                }
            }
            Step::Dispatch => self.dispatch(),
            Step::Advance(number) if let Some(index) = round(number) => _ = self.advance(index)?,
            Step::Complete(number) if let Some(index) = round(number) => {
                while self.advance(index)? {}
            }
            Step::Fail(number, failure) if let Some(index) = round(number) => {
                self.fail(index, *failure)
            }
            Step::Settle => self.settle()?,
            Step::Subscribe {
                query,
                param,
                user,
                is_slow,
            } => self.subscribe(query, *param, *user, *is_slow),
            Step::Read(number) if let Some(index) = subscriber(number) => self.read(index)?,
            Step::ToggleSubscriber(number) if let Some(index) = subscriber(number) => {
                self.toggle_subscriber(index)
            }
            Step::Save => {
                let unsaved = self.matcher.take_unsaved().into_iter();
                self.store
                    .extend(unsaved.map(|(id, (output, is_live))| (id, output.saved(is_live))));
            }
            Step::Check(number) => self.matcher.check_any(*number),
            Step::Wait(millis) => {
                self.now += Duration::from_millis(*millis);
                self.matcher.sweep(self.now);
            }
            Step::Confirm => self.confirm(),
            Step::Open { page, statements } => {
                self.pages
                    .insert(*page, Page::open(statements, &self.matcher, self.now));
            }
            Step::Serve(number) => _ = self.serve(*number)?,
            Step::Close(number) => _ = self.pages.remove(number),
            _ => {}
        }
        Ok(())
    }

    fn subscribe(&mut self, name: &str, param: u8, user: u8, is_slow: bool) {
        let planned = &PLANNED[name];
        let query = if self.schedule.setup.is_clustered {
            &planned.clustered
        } else {
            &planned.query
        };
        self.subscribers
            .push(Subscriber::new(query.clone(), param, user, is_slow));
        self.toggle_subscriber(self.subscribers.len() - 1);
    }

    fn set_polled(&mut self, tables: Option<&[usize]>) {
        self.polled = tables.map_or(Polled::All, |ids| {
            Polled::Tables(ids.iter().copied().collect())
        });
        self.matcher.set_polled(self.polled.clone());
        // In a cluster, a switch changes the epoch of an incremental result.
        let snapshot = self.database.snapshot(0);
        self.database.reordered.push(snapshot);
    }

    fn confirm(&mut self) {
        if let Some(seq) = self.matcher.unconfirmed() {
            self.database.snapshot(seq);
            self.matcher.confirm_visible(seq);
        }
    }

    /// Takes the next step of a page. Returns true if its request has a further one.
    fn serve(&mut self, number: usize) -> Result<bool, String> {
        let Some(page) = self.pages.get_mut(&number) else {
            return Ok(false);
        };
        if page.refetch(&self.matcher, self.now) {
            *self.tally.entry(Outcome::Refetched).or_default() += 1;
            return Ok(true);
        }
        if page.read(&mut self.database) {
            return Ok(true);
        }
        if let Some(seen) = page.seen().filter(|_| self.matcher.is_running()) {
            self.deliver(seen)?;
            let observer: Arc<dyn Observer> = self.repairs.clone();
            let page = self.pages.get_mut(&number).unwrap();
            page.subscribe(&mut self.matcher, self.database.delivered, &observer);
        }
        Ok(false)
    }

    fn start_stream(&mut self) {
        let head = self.database.head();
        self.database.snapshot(head);
        self.database.delivered = head;
        self.matcher
            .start("d", self.schedule.setup.is_clustered, head);
    }

    fn migrate(&mut self, kept: u8) {
        self.has_failures = true;
        let Some(seq) = self.matcher.paused_at() else {
            return self.matcher.pause(self.now);
        };
        let is_clustered = self.schedule.setup.is_clustered;
        self.matcher.resume("d", is_clustered, seq, |query| {
            kept & (1 << (query.name.len() % 8)) != 0
        });
    }

    fn deliver(&mut self, last: u64) -> Result<(), String> {
        if self.matcher.is_running() {
            for mut commit in self.database.deliver(last) {
                let is_streamed = |table: usize| !self.polled.includes_any([table].into_iter());
                commit.changes.retain(|change| is_streamed(change.table));
                commit.invalidated.retain(|table| is_streamed(*table));
                commit.rewritten.retain(|(table, _)| is_streamed(*table));
                if self.polled == Polled::All {
                    self.database.snapshot(commit.seq);
                    commit.xid = 0;
                    commit.is_visible = true;
                }
                self.matcher.commit(commit, self.now);
                self.verify()?;
            }
        }
        Ok(())
    }

    fn toggle_subscriber(&mut self, index: usize) {
        let subscriber = &mut self.subscribers[index];
        if subscriber.output.is_some() {
            subscriber.leave();
        } else {
            subscriber.join(&mut self.matcher, self.repairs.clone());
        }
    }

    fn dispatch(&mut self) {
        // A shape is read only while a request waits for it.
        let outputs = self
            .subscribers
            .iter()
            .flat_map(|subscriber| &subscriber.output);
        let _waiters = Vec::from_iter(outputs.map(|output| output.waiter()));
        let same_plan = |query: &Arc<_>| Ok(Some(Arc::clone(query)));
        while let Some((lane, Work::Round(round))) = self.matcher.next_work(self.now, same_plan) {
            let stage = Stage::Dispatched(self.database.delivered);
            self.rounds.push(Running { lane, round, stage });
        }
    }

    /// Takes the next step of a round. Returns false if that has ended it.
    fn advance(&mut self, index: usize) -> Result<bool, String> {
        if let Stage::Waiting(snapshot) = &self.rounds[index].stage {
            // SQLite's stream reports all that is committed, which can be more than the snapshot.
            let is_merged = snapshot.visibility == Visibility::UpTo(snapshot.last);
            let awaited = snapshot.awaited();
            if self.database.delivered < awaited {
                self.deliver(if is_merged { u64::MAX } else { awaited })?;
            }
        }
        let Running { lane, round, stage } = &mut self.rounds[index];
        match stage {
            Stage::Dispatched(floor) => {
                for (id, resume_id) in &round.to_restore {
                    let pending = self.matcher.unsaved().get(resume_id);
                    let pending = pending.map(|(output, _)| output.saved(false));
                    let Some(saved) = pending.as_ref().or_else(|| self.store.get(resume_id)) else {
                        continue;
                    };
                    round.restored.extend(
                        History::decode(&saved.data).map(|history| (*id, (history, saved.until))),
                    );
                }
                let snapshot = if self.polled == Polled::All {
                    self.database.poll()
                } else {
                    self.database.snapshot(*floor)
                };
                // Such a poll is published at the position where its round began.
                let is_poll = round.reads.iter().any(|read| read.polled_at.is_some());
                if is_poll && snapshot.visibility != Visibility::UpTo(snapshot.last) {
                    self.database.reordered.push(snapshot.clone());
                }
                *stage = Stage::Waiting(snapshot);
            }
            Stage::Waiting(snapshot) => {
                let Some(commits) = self.matcher.commits_since(round) else {
                    self.finish(index, Err(fault::interrupted()));
                    return Ok(false);
                };
                let guess = round.guess(&self.limits);
                round.start(&commits, &snapshot.visibility);
                if self.schedule.setup.reads_ahead {
                    let results = self.sqlite.select_all(&snapshot.state, &guess);
                    let wrong = round.adopt(&guess, results, &self.limits);
                    let right = round.reads.len() - wrong;
                    *self.tally.entry(Outcome::WrongGuess).or_default() += wrong as u64;
                    *self.tally.entry(Outcome::RightGuess).or_default() += right as u64;
                }
                *stage = Stage::Reading(snapshot.clone());
            }
            Stage::Reading(snapshot) => {
                let statements = round.statements(&self.limits);
                if statements.is_empty() {
                    let visibility = snapshot.visibility.clone();
                    self.finish(index, Ok(visibility));
                    return Ok(false);
                }
                let results = self.sqlite.select_all(&snapshot.state, &statements);
                let [statement_count, row_count] = self.costs.entry(lane.to_string()).or_default();
                *statement_count += results.len() as u64;
                *row_count += results.iter().map(Vec::len).sum::<usize>() as u64;
                let first_sql = &statements[0].1.sql;
                for (_, outcome) in MARKS.iter().filter(|(mark, _)| first_sql.contains(mark)) {
                    *self.tally.entry(*outcome).or_default() += 1;
                }
                round.advance(results, &self.limits);
            }
        }
        Ok(true)
    }

    fn fail(&mut self, index: usize, failure: Failure) {
        let error = match failure {
            Failure::Unavailable => Error::Unavailable("simulated".into()),
            Failure::Locked => Error::Locked,
            Failure::Timeout => Error::Timeout,
            Failure::Sql => Error::Sql("simulated".into()),
        };
        self.has_failures = true;
        self.finish(index, Err(error));
    }

    fn finish(&mut self, index: usize, outcome: Result<Visibility, Error>) {
        let Running { lane, round, .. } = self.rounds.remove(index);
        let outcome = outcome.map(|visibility| (visibility, READ_DURATION));
        // Polls are compared with the starts of requests by their times.
        self.now += Duration::from_nanos(1);
        self.matcher.finish_round(round, &outcome, self.now);
        self.now += Duration::from_nanos(1);
        self.matcher.release(&lane);
    }

    /// Requires that every subscriber and page reaches the last commit, once nothing else happens.
    fn settle(&mut self) -> Result<(), String> {
        self.finish_work()?;
        let is_polling = self.polled != Polled::default();
        if is_polling {
            self.now += self.limits.database.poll_interval;
            self.finish_work()?;
        }
        self.require_head()?;
        // A polled page whose rows cannot be compared does not come to rest.
        if self.pages.is_empty() || is_polling {
            return Ok(());
        }
        // A commit can stay invisible for long, so it is confirmed only when all pages are quiet.
        let mut refetches = BTreeMap::new();
        self.quiet_pages(&mut refetches)?;
        self.confirm();
        self.quiet_pages(&mut refetches)?;
        for page in self.pages.values() {
            let outcome = page.compare(&self.database, self.sqlite)?;
            *self.tally.entry(outcome).or_default() += 1;
        }
        Ok(())
    }

    /// Serves the pages until none has a signal, and counts the `refetches` of each.
    fn quiet_pages(&mut self, refetches: &mut BTreeMap<usize, usize>) -> Result<(), String> {
        self.verify()?;
        while let Some((&number, page)) = self.pages.iter().find(|(_, page)| !page.is_quiet()) {
            let count = refetches.entry(number).or_default();
            *count += usize::from(page.seen().is_none());
            if *count > SETTLE_REFETCHES_MAX {
                return Err("a page keeps refetching, although nothing changes".to_owned());
            }
            while self.serve(number)? {}
            self.finish_work()?;
            self.verify()?;
        }
        Ok(())
    }

    /// Delivers every commit, and reads until no result is stale.
    fn finish_work(&mut self) -> Result<(), String> {
        if !self.matcher.is_running() {
            self.start_stream();
        }
        self.deliver(u64::MAX)?;
        // A budget releases the results one by one.
        let factor = if self.limits.read_budget.is_some() {
            10
        } else {
            1
        };
        for _ in 0..SETTLE_PASSES_MAX * factor {
            self.dispatch();
            if self.rounds.is_empty() && self.matcher.stale_count() == 0 {
                return Ok(());
            } else if self.rounds.is_empty() {
                self.now = self
                    .matcher
                    .next_timer(self.now)
                    .ok_or("a stale result is not queued")?;
            }
            while !self.rounds.is_empty() {
                while self.advance(0)? {}
                self.verify()?;
            }
        }
        Err("the matcher keeps reading, although nothing changes".to_owned())
    }

    fn require_head(&mut self) -> Result<(), String> {
        let head = self.database.head();
        for index in 0..self.subscribers.len() {
            self.read(index)?;
            let subscriber = &self.subscribers[index];
            if subscriber.output.is_some() && subscriber.verified != head {
                return Err(format!(
                    "subscriber {index} stays at {} of {head}",
                    subscriber.verified
                ));
            }
        }
        Ok(())
    }

    /// Lets the pages read, and the subscribers that are not slow.
    fn verify(&mut self) -> Result<(), String> {
        for page in self.pages.values_mut() {
            let can_expire = self.has_failures;
            page.receive(&self.matcher, &self.database, can_expire, &mut self.tally)?;
        }
        for index in 0..self.subscribers.len() {
            if !self.subscribers[index].is_slow {
                self.read(index)?;
            }
        }
        if self.repairs.0.load(Ordering::Relaxed) {
            return Err("the sampling check has repaired a result".to_owned());
        }
        Ok(())
    }

    fn read(&mut self, index: usize) -> Result<(), String> {
        let subscriber = &mut self.subscribers[index];
        subscriber.read(&mut Truth {
            database: &self.database,
            sqlite: self.sqlite,
        })?;
        match subscriber.failure {
            Some(code) if !self.has_failures => Err(format!("a subscription ended with {code:?}")),
            _ => Ok(()),
        }
    }
}
