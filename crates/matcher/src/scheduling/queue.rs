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

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use auth::{Claims, Identity};
use database::identity::Digest;

/// How long a batch should take, judging by the lane's last one.
const BATCH_DURATION: Duration = Duration::from_millis(20);
const BATCH_LEN_MAX: usize = 64;

const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// A user. Everyone of a tenant without `claims.sub` counts as one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Caller(u64);

impl Caller {
    /// The user with these claims.
    pub fn of(claims: &Claims) -> Self {
        Self::user(&claims.identity())
    }

    /// The user with this identity.
    pub fn user(identity: &Identity) -> Self {
        if *identity == Identity::default() {
            return Self::default();
        }
        Self(Digest::new().string(&identity.to_string()).finish())
    }
}

#[derive(Debug)]
pub(crate) struct Queue<T> {
    connections: usize,
    running: usize,
    lanes: HashMap<Arc<str>, Lane<T>>,
    /// The lanes that have work, with the next one first.
    turns: VecDeque<Arc<str>>,
}

#[derive(Debug)]
struct Lane<T> {
    /// Each job, and whether it must run alone.
    jobs: HashMap<Caller, VecDeque<(T, bool)>>,
    turns: VecDeque<Caller>,
    running: usize,
    batch_len: usize,
    /// After a failure, when to try again, and the length of that pause.
    pause: Option<(Instant, Duration)>,
}

impl<T> Queue<T> {
    pub(crate) fn new(connections: usize) -> Self {
        Self {
            connections,
            running: 0,
            lanes: HashMap::new(),
            turns: VecDeque::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    pub(crate) fn push(&mut self, name: &Arc<str>, caller: Caller, job: T, runs_alone: bool) {
        let lane = self.lanes.entry(name.clone()).or_insert_with(|| Lane {
            jobs: HashMap::new(),
            turns: VecDeque::new(),
            running: 0,
            batch_len: 1,
            pause: None,
        });
        if lane.turns.is_empty() {
            self.turns.push_back(name.clone());
        }
        let jobs = lane.jobs.entry(caller).or_default();
        if jobs.is_empty() {
            lane.turns.push_back(caller);
        }
        jobs.push_back((job, runs_alone));
    }

    /// Takes a batch, which holds a connection until [`release`](Self::release).
    pub(crate) fn pop(&mut self, now: Instant) -> Option<(Arc<str>, Vec<T>)> {
        let free = self.connections - self.running;
        let can_start = |name: &Arc<str>| match &self.lanes[name] {
            Lane {
                pause: Some((until, _)),
                running,
                ..
            } => *until <= now && *running == 0,
            // The last connection is kept for a lane that has none.
            lane => lane.running == 0 || free > 1 && lane.running < self.connections.div_ceil(2),
        };
        let position = (free > 0).then(|| self.turns.iter().position(can_start))??;
        let name = self.turns.remove(position)?;
        let lane = self.lanes.get_mut(&name)?;
        let batch = lane.take_batch();
        if !lane.turns.is_empty() {
            self.turns.push_back(name.clone());
        }
        lane.running += 1;
        self.running += 1;
        Some((name, batch))
    }

    pub(crate) fn release(&mut self, name: &str) {
        self.lane(name).running -= 1;
        self.running -= 1;
    }

    /// Records that the database took `duration` for a batch of `len` jobs.
    pub(crate) fn record(&mut self, name: &str, len: usize, duration: Duration) {
        let fitting = BATCH_DURATION.div_duration_f64(duration) * len as f64;
        let lane = self.lane(name);
        lane.batch_len = (fitting as usize).clamp(1, BATCH_LEN_MAX);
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

    pub(crate) fn remove_idle_lanes(&mut self) {
        self.lanes
            .retain(|_, lane| lane.running > 0 || !lane.turns.is_empty());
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
            .expect("a running lane is not removed")
    }
}

impl<T> Lane<T> {
    fn take_batch(&mut self) -> Vec<T> {
        let mut batch = Vec::new();
        while let Some(&caller) = self.turns.front()
            && let Some(jobs) = self.jobs.get_mut(&caller)
            && let Some((job, runs_alone)) =
                jobs.pop_front_if(|(_, runs_alone)| batch.is_empty() || !*runs_alone)
        {
            batch.push(job);
            if jobs.is_empty() {
                self.jobs.remove(&caller);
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

    fn start_all(queue: &mut Queue<u32>, now: Instant) -> Vec<Vec<u32>> {
        std::iter::from_fn(|| Some(queue.pop(now)?.1)).collect()
    }

    #[test]
    fn callers_take_turns_and_busy_lanes_leave_a_connection() {
        let now = Instant::now();
        let mut queue = Queue::new(4);
        for job in 0..9 {
            queue.push(&"search".into(), Caller(1), job, job == 3);
            queue.push(&"report".into(), Caller(1), 10 + job, false);
        }
        queue.push(&"search".into(), Caller(2), 20, false);
        assert_eq!(start_all(&mut queue, now), [[0], [10], [20]]);
        queue.push(&"board".into(), Caller(1), 30, false);
        queue.push(&"thread".into(), Caller(1), 40, false);
        assert_eq!(start_all(&mut queue, now), [[30]]);

        assert_eq!(queue.pause("report", now).count(), 8);
        queue.record("search", 1, BATCH_DURATION / 4);
        for lane in ["search", "search", "report", "board"] {
            queue.release(lane);
        }
        assert_eq!(start_all(&mut queue, now), [vec![1, 2], vec![40], vec![3]]);
        assert_eq!(start_all(&mut queue, now + PAUSE_MIN), [[11]]);
    }
}
