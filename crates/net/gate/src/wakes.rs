//! Which of the many things behind one task something happened to.
//!
//! Every socket or stream is polled with a waker of its own, so that the one task that serves
//! thousands looks only at those that can be read or written again.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use feed::{Outlet, Token};

use crate::slab::Key;

/// Subscriptions that are named at once. A task's alarms and signals come in between.
const NAMED_MAX: usize = 256;

/// Collects the wakes of all that one task serves.
#[derive(Debug, Default)]
pub struct Wakes {
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    /// Each key at most once, so never longer than there are things and those just gone.
    ready: Vec<Key>,
    task: Option<Waker>,
}

#[derive(Debug)]
struct Bell {
    key: Key,
    is_queued: AtomicBool,
    wakes: Arc<Wakes>,
}

/// What one thing is polled with.
#[derive(Debug)]
pub struct KeyWaker {
    bell: Arc<Bell>,
    waker: Waker,
}

impl Wakes {
    /// A waker that names `key`.
    pub fn waker(self: &Arc<Self>, key: Key) -> KeyWaker {
        let bell = Arc::new(Bell {
            key,
            is_queued: AtomicBool::new(false),
            wakes: self.clone(),
        });
        KeyWaker {
            waker: Waker::from(bell.clone()),
            bell,
        }
    }

    /// Waits until one of `outlet`'s subscriptions has something to read or something was woken,
    /// and adds their names to `tokens` and `keys`. Cancel-safe: what was named stays there.
    pub async fn named(&self, outlet: &Outlet, tokens: &mut Vec<Token>, keys: &mut Vec<Key>) {
        std::future::poll_fn(|cx| {
            let _ = self.poll_into(keys, cx);
            while tokens.len() < NAMED_MAX
                && let Poll::Ready(token) = outlet.poll_ready(cx)
            {
                tokens.push(token);
            }
            match tokens.is_empty() && keys.is_empty() {
                true => Poll::Pending,
                false => Poll::Ready(()),
            }
        })
        .await;
    }

    /// Moves the keys that were woken to `into`; ready when there are any.
    pub fn poll_into(&self, into: &mut Vec<Key>, cx: &mut Context<'_>) -> Poll<()> {
        let mut queue = self.queue();
        if !queue.ready.is_empty() {
            into.append(&mut queue.ready);
            return Poll::Ready(());
        }
        match &mut queue.task {
            Some(task) => task.clone_from(cx.waker()),
            task => *task = Some(cx.waker().clone()),
        }
        Poll::Pending
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_queued.swap(true, Ordering::AcqRel) {
            return;
        }
        let mut queue = self.wakes.queue();
        queue.ready.push(self.key);
        let task = queue.task.take();
        drop(queue);
        if let Some(task) = task {
            task.wake();
        }
    }
}

impl KeyWaker {
    /// The context to poll with. Wakes from here on are told again.
    pub fn context(&self) -> Context<'_> {
        Context::from_waker(&self.waker)
    }

    /// Lets the next wake be told. Called before polling for what this wake meant.
    pub fn rearm(&self) {
        // A swap, so that what was done before a wake that this one swallowed is seen by the poll.
        self.bell.is_queued.swap(false, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Slab;

    #[test]
    fn what_is_woken_often_is_named_once_until_it_was_looked_at() {
        let wakes = Arc::new(Wakes::default());
        let key = Slab::new().insert_with(|_| ());
        let thing = wakes.waker(key);
        let mut cx = Context::from_waker(Waker::noop());
        let mut ready = Vec::new();
        assert!(wakes.poll_into(&mut ready, &mut cx).is_pending());
        thing.context().waker().wake_by_ref();
        thing.context().waker().wake_by_ref();
        assert!(wakes.poll_into(&mut ready, &mut cx).is_ready());
        assert_eq!(ready, [key]);
        thing.rearm();
        thing.context().waker().wake_by_ref();
        assert!(wakes.poll_into(&mut ready, &mut cx).is_ready());
        assert_eq!(ready, [key, key]);
    }
}
