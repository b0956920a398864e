//! A page, and the requests by which the application renders it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use auth::Claims;
use database::{TableId, Value};
use quota::Account;
use serde_json::{Map, json};

use super::statements::{STATEMENTS, Statement};
use crate::simulator::Tally;
use crate::simulator::database::{Database, Sqlite, State};
use crate::{
    Matcher, Observer, OutputGuard, OwnWrites, Reason, Signal, StartPosition, Trigger, WatchEvent,
    WatchEvents, resume_id,
};

/// What a test counts, to show that its schedules have reached it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    Signalled(Trigger),
    Refetched,
    /// A page without a signal has equalled a fresh load.
    Compared,
    /// Likewise, although commits came between its start and its subscription.
    ComparedAfterWindow,
    /// A listing for a key filter has needed a further page.
    ContinuedListing,
    /// Several totals have been traced in one statement.
    JointTrace,
    /// A read has begun with the statements that were run along with its snapshot.
    RightGuess,
    WrongGuess,
}

pub(crate) struct Page {
    /// Each with its parameter.
    statements: Vec<(&'static Statement, u8)>,
    /// The request that is in flight.
    request: Option<Request>,
    /// That of the last response.
    recording: Option<Recording>,
}

struct Request {
    start: StartPosition,
    started_at: Instant,
    /// What each of the statements that it has run has seen.
    states: Vec<Rc<State>>,
    /// The last commit that one of its snapshots included.
    seen: u64,
}

struct Recording {
    request: Request,
    /// The position at which the page subscribed.
    subscribed_at: u64,
    /// They are held until the next recording has acquired its own.
    _results: Vec<OutputGuard>,
    events: WatchEvents,
    /// True if it may have been judged by polls.
    was_lagging: bool,
    is_followed: bool,
    reason: Option<Reason>,
    /// The number of its ordinary `unsure` signals, and that of the unconfirmed ones.
    doubts: [u8; 2],
}

impl Page {
    /// Starts the first request.
    pub(crate) fn open(statements: &[(String, u8)], matcher: &Matcher, now: Instant) -> Self {
        let statements = statements.iter();
        Self {
            statements: statements
                .map(|(name, param)| (&STATEMENTS[name], *param))
                .collect(),
            request: Some(Request::new(matcher, now)),
            recording: None,
        }
    }

    /// True if it has neither a request in flight nor a signal.
    pub(crate) fn is_quiet(&self) -> bool {
        let has_no_signal = |recording: &Recording| recording.reason.is_none();
        self.request.is_none() && self.recording.as_ref().is_some_and(has_no_signal)
    }

    /// Starts a request if it has a signal, and none is in flight. Returns true if it does.
    pub(crate) fn refetch(&mut self, matcher: &Matcher, now: Instant) -> bool {
        let is_due = self.request.is_none() && !self.is_quiet();
        if is_due {
            self.request = Some(Request::new(matcher, now));
        }
        is_due
    }

    /// Runs the request's next statement in a snapshot of its own. Returns false if it has none.
    pub(crate) fn read(&mut self, database: &mut Database) -> bool {
        let is_incomplete = |request: &&mut Request| request.states.len() < self.statements.len();
        let Some(request) = self.request.as_mut().filter(is_incomplete) else {
            return false;
        };
        let snapshot = database.snapshot(0);
        request.seen = snapshot.last;
        request.states.push(snapshot.state);
        true
    }

    /// The last commit that the request in flight has seen.
    pub(crate) fn seen(&self) -> Option<u64> {
        self.request.as_ref().map(|request| request.seen)
    }

    /// Shows the response, and follows its recording. The stream is at the position `delivered`.
    pub(crate) fn subscribe(
        &mut self,
        matcher: &mut Matcher,
        delivered: u64,
        observer: &Arc<dyn Observer>,
    ) {
        let request = self.request.take().unwrap();
        let claims = Claims::new(Map::new(), None);
        let acquire = |(Statement { query, .. }, param): &(&Statement, u8)| {
            let params = Map::from_iter([("n".into(), json!(param))]);
            let inputs = query.plan.inputs.bind(&claims, &params).unwrap();
            let id = resume_id(&query.name, &inputs);
            let acquired =
                matcher.acquire(query, inputs, id, &Account::Server, || observer.clone());
            acquired.unwrap().0
        };
        let results = Vec::from_iter(self.statements.iter().map(acquire));
        self.recording = Some(Recording {
            events: matcher.watch(
                request.start,
                request.started_at,
                &results,
                // Without a refetch that has written, this must hide no change.
                OwnWrites {
                    ignores_echoes: delivered.is_multiple_of(2),
                    ..OwnWrites::default()
                },
            ),
            was_lagging: results.iter().any(|output| output.is_lagging()),
            request,
            subscribed_at: delivered,
            _results: results,
            is_followed: false,
            reason: None,
            doubts: [0; 2],
        });
    }

    /// Takes its events. Unless the matcher `can_expire` a recording, that is an error.
    pub(crate) fn receive(
        &mut self,
        matcher: &Matcher,
        database: &Database,
        can_expire: bool,
        tally: &mut Tally,
    ) -> Result<(), String> {
        let Some(recording) = &mut self.recording else {
            return Ok(());
        };
        while matches!(recording.reason, None | Some(Reason::Unsure))
            && let Ok(event) = recording.events.try_recv()
        {
            let WatchEvent::Refetch(signal) = event else {
                recording.is_followed = true;
                continue;
            };
            *tally.entry(Outcome::Signalled(signal.trigger)).or_default() += 1;
            recording.reason = Some(signal.reason);
            let doubts = &mut recording.doubts[usize::from(signal.is_unconfirmed)];
            *doubts += 1;
            let problem = match signal.reason {
                Reason::Unsure if *doubts > 1 => "is unsure twice",
                Reason::Expired if !can_expire => "has expired",
                _ if is_early(&signal, recording.request.start, matcher, database) => {
                    "is signalled before a refetch would see the write"
                }
                _ => continue,
            };
            return Err(format!("a page {problem}: {:?}", signal.trigger));
        }
        Ok(())
    }

    /// Requires that a quiet page is followed, and has the rows of the last commit. An ignored
    /// table stays as the page has seen it.
    pub(crate) fn compare(
        &self,
        database: &Database,
        sqlite: &mut Sqlite,
    ) -> Result<Outcome, String> {
        let recording = self.recording.as_ref().unwrap();
        if !recording.is_followed {
            return Err("a subscription is never acknowledged".to_owned());
        }
        let current = database.state(database.head());
        let states = &recording.request.states;
        for ((statement, param), seen) in self.statements.iter().zip(states) {
            let params = [Value::Int((*param).into())];
            let rows = sqlite.select(seen, &statement.truth, &params);
            let current = match statement.ignored_table {
                Some(table) => &with_table_of(current, table, seen),
                None => current,
            };
            let expected = sqlite.select(current, &statement.truth, &params);
            // Polls cannot see a value that changes back between two of them.
            let mut earlier = (1..recording.request.seen).map(|seq| database.state(seq));
            let has_changed_back = recording.was_lagging
                && rows != expected
                && earlier.any(|state| sqlite.select(state, &statement.truth, &params) == expected);
            if rows != expected && !has_changed_back {
                return Err(format!(
                    "`{}` with :n = {param} has no signal\n\
                     shown    {rows:?}\nexpected {expected:?}",
                    statement.query.name
                ));
            }
        }
        let has_window = recording.request.start.seq < recording.subscribed_at;
        Ok(if has_window {
            Outcome::ComparedAfterWindow
        } else {
            Outcome::Compared
        })
    }
}

impl Request {
    fn new(matcher: &Matcher, started_at: Instant) -> Self {
        Self {
            start: matcher.start_position(),
            started_at,
            states: Vec::new(),
            seen: 0,
        }
    }
}

/// True if `signal` names a write, but a request that starts now would not follow a visible one.
fn is_early(signal: &Signal, start: StartPosition, matcher: &Matcher, database: &Database) -> bool {
    let names_write = matches!(
        signal.trigger,
        Trigger::Write | Trigger::CoarseWrite | Trigger::WriteDuringRequest | Trigger::NoOldValues
    );
    let next = matcher.start_position();
    let is_comparable = matcher.is_running() && next.history == start.history && next.history != 0;
    let is_written = |seq| database.has_visible_write(seq, signal.table_id.unwrap());
    names_write && is_comparable && !(start.seq + 1..=next.seq).any(is_written)
}

/// Replaces the rows of `table` in `state` with those that it has in `other`.
fn with_table_of(state: &State, table: TableId, other: &State) -> Rc<State> {
    let kept = state.iter().filter(|((owner, _), _)| *owner != table);
    let taken = other.iter().filter(|((owner, _), _)| *owner == table);
    let rows = kept.chain(taken);
    Rc::new(rows.map(|(key, row)| (key.clone(), row.clone())).collect())
}
