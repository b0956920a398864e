//! A semaphore with an adaptive LIFO queue: waiters are served in order of arrival, but the newest
//! goes first while the oldest is overdue.
//!
//! Suppose that clients give up after 10 s, and that more arrive than can be served. A FIFO queue
//! grows until each has waited for almost 10 s. Each then gives up during its handshake and
//! returns, so the server is busy and connects nobody. The newest client has the most time left.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use mutex::lock;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Limits how many tasks hold a [`Permit`].
#[derive(Debug)]
pub struct Semaphore {
    state: Mutex<State>,
}

/// Passes to the next waiter when it is dropped.
#[derive(Debug)]
pub struct Permit(Arc<Semaphore>);

#[derive(Debug)]
struct State {
    available: usize,
    /// Oldest first. A cancelled waiter stays until it is at either end.
    waiters: VecDeque<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    overdue_at: Instant,
    sender: oneshot::Sender<Permit>,
}

impl Semaphore {
    /// All its permits are available.
    pub fn new(permits: usize) -> Arc<Self> {
        let state = Mutex::new(State {
            available: permits,
            waiters: VecDeque::new(),
        });
        Arc::new(Self { state })
    }

    /// Waits for a permit. From `overdue_at` on, newer waiters go first. Cancel-safe.
    pub async fn acquire(self: &Arc<Self>, overdue_at: Instant) -> Permit {
        let receiver = {
            let mut state = lock(&self.state);
            if state.available > 0 {
                state.available -= 1;
                return Permit(self.clone());
            }
            let (sender, receiver) = oneshot::channel();
            state.remove_cancelled();
            state.waiters.push_back(Waiter { overdue_at, sender });
            receiver
        };
        receiver.await.expect("only cancelled waiters are removed")
    }

    /// The number of permits that nobody holds.
    pub fn available_permits(&self) -> usize {
        lock(&self.state).available
    }
}

impl State {
    /// Returns the waiter that gets a released permit. If there is none, it becomes available.
    fn release(&mut self, now: Instant) -> Option<Waiter> {
        self.remove_cancelled();
        match self.waiters.front() {
            Some(oldest) if oldest.overdue_at <= now => self.waiters.pop_back(),
            Some(_) => self.waiters.pop_front(),
            None => {
                self.available += 1;
                None
            }
        }
    }

    fn remove_cancelled(&mut self) {
        let is_cancelled = |waiter: &Waiter| waiter.sender.is_closed();
        while self.waiters.front().is_some_and(is_cancelled) {
            self.waiters.pop_front();
        }
        while self.waiters.back().is_some_and(is_cancelled) {
            self.waiters.pop_back();
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let next = lock(&self.0.state).release(Instant::now());
        if let Some(waiter) = next {
            // If it was cancelled just now, the new permit is dropped, and so passes on.
            let _ = waiter.sender.send(Self(self.0.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;

    use super::*;

    /// Queues five waiters for one permit, cancels the second, and returns who gets it in turn.
    fn order_of_service(overdue_at: Instant) -> Vec<usize> {
        let semaphore = Semaphore::new(1);
        let acquire = || Box::pin(semaphore.acquire(overdue_at));
        let permit = acquire().now_or_never().unwrap();
        let mut waiters = Vec::from_iter((0..5).map(|number| (number, acquire())));
        for (_, waiter) in &mut waiters {
            assert!(waiter.as_mut().now_or_never().is_none());
        }
        drop(waiters.remove(1));
        drop(permit);

        let mut order = Vec::new();
        while let Some(index) = waiters
            .iter_mut()
            .position(|(_, waiter)| waiter.as_mut().now_or_never().is_some())
        {
            order.push(waiters.remove(index).0);
        }
        assert_eq!(semaphore.available_permits(), 1);
        order
    }

    #[test]
    fn the_newest_goes_first_only_while_the_oldest_is_overdue() {
        let now = Instant::now();
        let in_an_hour = now + Duration::from_secs(3600);
        assert_eq!(order_of_service(in_an_hour), [0, 2, 3, 4]);
        assert_eq!(order_of_service(now), [4, 3, 2, 0]);
    }

    #[test]
    fn a_waiter_that_is_cancelled_after_its_turn_returns_the_permit() {
        let semaphore = Semaphore::new(1);
        let acquire = || Box::pin(semaphore.acquire(Instant::now()));
        let permit = acquire().now_or_never().unwrap();
        let mut waiter = acquire();
        assert!(waiter.as_mut().now_or_never().is_none());
        drop(permit);
        assert_eq!(semaphore.available_permits(), 0);
        drop(waiter);
        assert_eq!(semaphore.available_permits(), 1);
    }
}
