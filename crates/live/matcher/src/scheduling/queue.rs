//! The one queue in front of the database's read connections.
//!
//! Each query has a *lane*. Lanes take turns, and within a lane callers do. Suppose that Ann has
//! asked for 1,000 searches, and then Bob asks for one, and a commit affects two boards:
//!
//! ```text
//! search   Ann 1 │           │ Bob 1 │ Ann 2 │ Ann 3 …
//! board          │ 17 and 42 │
//! ```
//!
//! Work starts as soon as a connection is free, so a batch grows only under load.
//!
//! A lane's [`Speed`] decides which connections it can use. With four of them, two read reports of
//! 3 s, the third a count of 80 ms, and the last stays free for a board of 1 ms.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quota::Account;

const BATCH_LEN_MAX: usize = 64;

/// A read that takes this long would be noticed by a page that waits behind it.
const MODERATE_READ: Duration = Duration::from_millis(50);

/// A busy machine can stretch any read to a moderate one, but hardly to this.
const SLOW_READ: Duration = Duration::from_millis(500);

const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct Queue<T> {
    connections: usize,
    /// The lane of each running batch.
    running: Vec<Arc<str>>,
    lanes: HashMap<Arc<str>, Lane<T>>,
    /// The lanes that have work, with the next one first.
    turns: VecDeque<Arc<str>>,
}

#[derive(Debug)]
struct Lane<T> {
    /// Each job, and whether it must run alone.
    jobs: HashMap<Account, VecDeque<(T, bool)>>,
    turns: VecDeque<Account>,
    running: usize,
    batch_len: usize,
    speed: Speed,
    /// True if its jobs are results that were slow before, so that its speed stays as it is.
    has_fixed_speed: bool,
    was_last_batch_fast: bool,
    /// After a failure, when to try again, and the length of that pause.
    pause: Option<(Instant, Duration)>,
}

/// How long a read is expected to take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Speed {
    /// It has not run yet.
    Unknown,
    /// It can use any connection.
    Fast,
    /// It leaves one connection to the fast lanes.
    Moderate,
    /// It shares half of the connections with the other slow lanes.
    Slow,
}

impl Speed {
    pub(crate) fn of(duration: Duration) -> Self {
        if duration < MODERATE_READ {
            Self::Fast
        } else if duration < SLOW_READ {
            Self::Moderate
        } else {
            Self::Slow
        }
    }
}

impl<T> Queue<T> {
    pub(crate) fn new(connections: usize) -> Self {
        Self {
            connections,
            running: Vec::new(),
            lanes: HashMap::new(),
            turns: VecDeque::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    /// True if nothing runs, or a further batch would still leave a connection free.
    pub(crate) const fn has_spare_connection(&self) -> bool {
        self.running.is_empty() || self.running.len() + 1 < self.connections
    }

    pub(crate) fn push(&mut self, name: &Arc<str>, caller: &Account, job: T, runs_alone: bool) {
        let lane = self.lanes.entry(name.clone()).or_insert_with(|| Lane {
            jobs: HashMap::new(),
            turns: VecDeque::new(),
            running: 0,
            batch_len: 1,
            speed: Speed::Unknown,
            has_fixed_speed: false,
            was_last_batch_fast: false,
            pause: None,
        });
        if lane.turns.is_empty() {
            self.turns.push_back(name.clone());
        }
        let jobs = lane.jobs.entry(caller.clone()).or_default();
        if jobs.is_empty() {
            lane.turns.push_back(caller.clone());
        }
        jobs.push_back((job, runs_alone));
    }

    /// Sets the speed of a lane that has work, whatever its batches take.
    pub(crate) fn fix_speed(&mut self, name: &str, speed: Speed) {
        let lane = self.lane(name);
        lane.speed = speed;
        lane.has_fixed_speed = true;
    }

    /// Takes a batch, which holds a connection until [`release`](Self::release).
    pub(crate) fn pop(&mut self, now: Instant) -> Option<(Arc<str>, Vec<T>)> {
        if self.running.len() == self.connections {
            return None;
        }
        let can_start = |name: &Arc<str>| self.can_start(&self.lanes[name], now);
        let position = self.turns.iter().position(can_start)?;
        let name = self.turns.remove(position)?;
        let lane = self.lanes.get_mut(&name)?;
        let batch = lane.take_batch();
        if !lane.turns.is_empty() {
            self.turns.push_back(name.clone());
        }
        lane.running += 1;
        self.running.push(name.clone());
        Some((name, batch))
    }

    fn can_start(&self, lane: &Lane<T>, now: Instant) -> bool {
        let is_last = self.running.len() + 1 == self.connections;
        let half = self.connections.div_ceil(2);
        let running_at = |speed: Speed| {
            let running = self.running.iter();
            running.filter(move |name| self.lanes[*name].speed == speed)
        };
        let has_turn = match lane.pause {
            Some((until, _)) => until <= now && lane.running == 0,
            // The last connection is kept for a lane that has none.
            None => lane.running == 0 || !is_last && lane.running < half,
        };
        let is_reserved = || {
            is_last
                && self.connections > 2
                && running_at(Speed::Fast).next().is_none()
                && self.lanes.values().any(|other| other.speed == Speed::Fast)
        };
        // A new statement does not wait while another has two connections.
        let has_one_each = || BTreeSet::from_iter(&self.running).len() == self.running.len();
        has_turn
            && match lane.speed {
                Speed::Fast => true,
                Speed::Unknown => !(is_reserved() && has_one_each()),
                Speed::Moderate => !is_reserved(),
                Speed::Slow => running_at(Speed::Slow).count() < half && !is_reserved(),
            }
    }

    pub(crate) fn release(&mut self, name: &str) {
        self.lane(name).running -= 1;
        if let Some(index) = self.running.iter().position(|lane| **lane == *name) {
            self.running.swap_remove(index);
        }
    }

    /// Records that the database took `duration` for a batch of `len` jobs. The next should take
    /// `target`.
    pub(crate) fn record(&mut self, name: &str, len: usize, duration: Duration, target: Duration) {
        let fitting = target.div_duration_f64(duration) * len as f64;
        let lane = self.lane(name);
        lane.batch_len = (fitting as usize).clamp(1, BATCH_LEN_MAX);
        let is_fast = Speed::of(duration / len as u32) == Speed::Fast;
        let was_fast = std::mem::replace(&mut lane.was_last_batch_fast, is_fast);
        // Slow results move to other lanes, so one slow batch predicts little about the rest.
        if !lane.has_fixed_speed {
            lane.speed = if is_fast || was_fast {
                Speed::Fast
            } else {
                Speed::Moderate
            };
        }
        lane.pause = None;
    }

    /// Holds a lane back, for longer each time, and returns its waiting jobs.
    pub(crate) fn pause(&mut self, name: &str, now: Instant) -> impl Iterator<Item = &T> {
        let lane = self.lane(name);
        let pause = lane
            .pause
            .map_or(PAUSE_MIN, |(_, last)| PAUSE_MAX.min(2 * last));
        lane.pause = Some((now + pause, pause));
        lane.batch_len = 1;
        let jobs = lane.turns.iter().flat_map(|caller| &lane.jobs[caller]);
        jobs.map(|(job, _)| job)
    }

    pub(crate) fn remove_idle_lanes(&mut self, is_used: impl Fn(&str) -> bool) {
        self.lanes
            .retain(|name, lane| lane.running > 0 || !lane.turns.is_empty() || is_used(name));
    }

    pub(crate) fn resume_all(&mut self) {
        for lane in self.lanes.values_mut() {
            lane.pause = None;
        }
    }

    /// When the next pause of a lane with work ends.
    pub(crate) fn paused_until(&self, now: Instant) -> Option<Instant> {
        let pauses = self.turns.iter().filter_map(|name| self.lanes[name].pause);
        pauses
            .map(|(until, _)| until)
            .filter(|until| *until > now)
            .min()
    }

    fn lane(&mut self, name: &str) -> &mut Lane<T> {
        self.lanes
            .get_mut(name)
            .expect("a lane with work is not removed")
    }
}

impl<T> Lane<T> {
    fn take_batch(&mut self) -> Vec<T> {
        let mut batch = Vec::new();
        while let Some(caller) = self.turns.front()
            && let Some(jobs) = self.jobs.get_mut(caller)
            && let Some((job, runs_alone)) =
                jobs.pop_front_if(|(_, runs_alone)| batch.is_empty() || !*runs_alone)
        {
            batch.push(job);
            if jobs.is_empty() {
                self.jobs.remove(caller);
                self.turns.pop_front();
            } else {
                self.turns.rotate_left(1);
            }
            if runs_alone || batch.len() == self.batch_len {
                break;
            }
        }
        batch
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scheduling::round::BATCH_DURATION;

    fn start_all(queue: &mut Queue<u32>, now: Instant) -> Vec<Vec<u32>> {
        std::iter::from_fn(|| Some(queue.pop(now)?.1)).collect()
    }

    #[test]
    fn callers_take_turns_and_busy_lanes_leave_a_connection() {
        let now = Instant::now();
        let mut queue = Queue::new(4);
        for job in 0..9 {
            queue.push(&"search".into(), &Account::Server, job, job == 3);
            queue.push(&"report".into(), &Account::Server, 10 + job, false);
        }
        queue.push(&"search".into(), &Account::Token("b".into()), 20, false);
        assert_eq!(start_all(&mut queue, now), [[0], [10], [20]]);
        queue.push(&"board".into(), &Account::Server, 30, false);
        queue.push(&"thread".into(), &Account::Server, 40, false);
        assert_eq!(start_all(&mut queue, now), [[30]]);

        assert_eq!(queue.pause("report", now).count(), 8);
        queue.record("search", 1, BATCH_DURATION / 4, BATCH_DURATION);
        for lane in ["search", "search", "report", "board"] {
            queue.release(lane);
        }
        assert_eq!(start_all(&mut queue, now), [vec![1, 2], vec![40], vec![3]]);
        assert_eq!(start_all(&mut queue, now + PAUSE_MIN), [[11]]);
    }

    #[test]
    fn a_fast_lane_finds_a_connection_however_many_are_slow() {
        let now = Instant::now();
        let mut queue = Queue::new(4);
        let run_board = |queue: &mut Queue<u32>, duration| {
            queue.push(&"board".into(), &Account::Server, 99, false);
            assert_eq!(start_all(queue, now), [[99]]);
            queue.record("board", 1, duration, BATCH_DURATION);
            queue.release("board");
        };
        run_board(&mut queue, MODERATE_READ / 50);
        let reports = Vec::from_iter((0..6).map(|number| Arc::from(format!("report {number}"))));
        for job in 0..60 {
            queue.push(&reports[job as usize % 6], &Account::Server, job, false);
        }
        let mut counts = Vec::new();
        for round in 0..6 {
            let started = Vec::from_iter(std::iter::from_fn(|| queue.pop(now)));
            // A single slow read of the board, as on a busy machine, does not lock it out.
            let durations = [SLOW_READ, MODERATE_READ / 50];
            run_board(&mut queue, durations[round % 2]);
            counts.push(started.len());
            for (lane, _) in started {
                queue.record(&lane, 1, SLOW_READ, BATCH_DURATION);
                queue.fix_speed(&lane, Speed::Slow);
                queue.release(&lane);
            }
        }
        // Once they are known to be slow, they also leave room for a new statement.
        assert_eq!(counts, [3, 3, 2, 2, 2, 2]);
    }

    #[test]
    fn moderate_reads_pass_slow_ones_and_leave_a_connection() {
        let now = Instant::now();
        let mut queue = Queue::new(4);
        queue.push(&"board".into(), &Account::Server, 0, false);
        assert_eq!(start_all(&mut queue, now), [[0]]);
        queue.record("board", 1, MODERATE_READ / 50, BATCH_DURATION);
        queue.release("board");
        for (lane, speed, job) in [
            ("report", Speed::Slow, 1),
            ("export", Speed::Slow, 2),
            ("chart", Speed::Slow, 3),
            ("count", Speed::Moderate, 4),
            ("sum", Speed::Moderate, 5),
        ] {
            queue.push(&lane.into(), &Account::Server, job, false);
            queue.fix_speed(lane, speed);
        }
        assert_eq!(start_all(&mut queue, now), [[1], [2], [4]]);
    }
}
