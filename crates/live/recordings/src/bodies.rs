//! Keeps the statements of recordings until their pages subscribe, and longer where there is room.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use mutex::lock;
use source::{Code, Fault};
use tokio::sync::oneshot;

use crate::id::RecordingId;
use crate::lifetime::BODY_WAIT;

/// How long a page has to subscribe.
const AGE_MAX: Duration = Duration::from_secs(60);

/// Beyond this, the oldest are dropped. It holds a minute of 50 typical requests a second.
const BYTES_MAX: usize = 64 << 20;

/// A later body was more likely queued, or fetched from another node, than rendered for that long.
const DELAY_MAX: Duration = Duration::from_secs(1);

/// The memory for an entry besides its body.
const ENTRY_BYTES: usize = 200;

/// The subscriptions that can wait for their statements. Anyone can make up an ID, but a real one
/// seldom waits long, so the oldest gives way.
const AWAITED_MAX: usize = 10_000;

/// The bodies on other nodes that are remembered. It covers 6,000 requests a second.
const ON_PEERS_MAX: usize = 200_000;

/// The body of a `PUT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Body {
    pub(crate) json: Bytes,
    /// How long after the start it arrived, which stands for a missing `duration_ms`.
    pub(crate) delay: Duration,
}

/// Keeps a body beyond [`AGE_MAX`], until it is dropped or newer bodies need the room.
#[derive(Debug)]
pub(crate) struct HeldBody(Mutex<Option<Bytes>>);

impl HeldBody {
    pub(crate) fn json(&self) -> Option<Bytes> {
        lock(&self.0).clone()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Bodies {
    by_id: HashMap<RecordingId, (Body, Weak<HeldBody>)>,
    /// The held bodies that have left `by_id`, and their sizes. Oldest first.
    held: VecDeque<(Weak<HeldBody>, usize)>,
    /// When each arrived, oldest first.
    arrivals: VecDeque<(Instant, RecordingId)>,
    bytes: usize,
    /// Oldest first.
    awaited: VecDeque<(RecordingId, oneshot::Sender<Body>)>,
    /// When another node has received one, by [`RecordingId::key`].
    on_peers: HashMap<u64, Instant>,
}

impl Bodies {
    /// Returns false if it has this body already.
    pub(crate) fn insert(
        &mut self,
        id: RecordingId,
        json: Bytes,
        now: Instant,
    ) -> Result<bool, Fault> {
        match self.by_id.get(&id) {
            Some((known, _)) if known.json == json => return Ok(false),
            Some(_) => {
                let detail = "the recording already has other statements; send them all at once, \
                              after the request's last one";
                return Err(Fault::detailed(Code::BadBody, detail));
            }
            None => {}
        }
        let delay = id.age().min(DELAY_MAX);
        let body = Body { json, delay };
        while let Some(index) = self.awaited.iter().rposition(|(awaited, _)| *awaited == id)
            && let Some((_, waiter)) = self.awaited.remove(index)
        {
            drop(waiter.send(body.clone()));
        }
        self.bytes += ENTRY_BYTES + body.json.len();
        self.by_id.insert(id, (body, Weak::new()));
        self.arrivals.push_back((now, id));
        self.trim(now);
        Ok(true)
    }

    pub(crate) fn get(&self, id: &RecordingId) -> Option<Body> {
        self.by_id.get(id).map(|(body, _)| body.clone())
    }

    pub(crate) fn hold(&mut self, id: &RecordingId) -> Option<Arc<HeldBody>> {
        let (body, known) = self.by_id.get_mut(id)?;
        let create = || Arc::new(HeldBody(Mutex::new(Some(body.json.clone()))));
        let held = known.upgrade().unwrap_or_else(create);
        *known = Arc::downgrade(&held);
        Some(held)
    }

    /// Returns a channel that gets the body, or closes if too many others are awaited.
    pub(crate) fn wait_for(&mut self, id: RecordingId) -> oneshot::Receiver<Body> {
        let (waiter, body) = oneshot::channel();
        if let Some(known) = self.get(&id) {
            drop(waiter.send(known));
            return body;
        }
        if self.awaited.len() == AWAITED_MAX {
            self.awaited.pop_front();
        }
        self.awaited.push_back((id, waiter));
        body
    }

    pub(crate) fn note_on_peer(&mut self, key: u64, now: Instant) {
        if self.on_peers.len() < ON_PEERS_MAX {
            self.on_peers.insert(key, now);
        }
    }

    /// True if another node has recently received that body. It may have been lost since.
    pub(crate) fn is_on_peer(&self, key: u64) -> bool {
        self.on_peers.contains_key(&key)
    }

    /// Forgets what has expired.
    pub(crate) fn sweep(&mut self, now: Instant) {
        self.trim(now);
        self.held.retain(|(held, bytes)| {
            let is_held = held.strong_count() > 0;
            self.bytes -= if is_held { 0 } else { *bytes };
            is_held
        });
        self.on_peers
            .retain(|_, received| now - *received < BODY_WAIT);
        self.awaited.retain(|(_, waiter)| !waiter.is_closed());
    }

    fn trim(&mut self, now: Instant) {
        loop {
            let is_full = self.bytes > BYTES_MAX;
            let is_due = |(arrived, _): &mut (Instant, _)| is_full || now - *arrived > AGE_MAX;
            if let Some((held, bytes)) = self.held.pop_front_if(|_| is_full) {
                self.bytes -= bytes;
                if let Some(held) = held.upgrade() {
                    *lock(&held.0) = None;
                }
            } else if let Some((_, id)) = self.arrivals.pop_front_if(is_due)
                && let Some((body, held)) = self.by_id.remove(&id)
            {
                let bytes = ENTRY_BYTES + body.json.len();
                match held.strong_count() {
                    0 => self.bytes -= bytes,
                    _ => self.held.push_back((held, bytes)),
                }
            } else {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use matcher::StartPosition;
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;
    use crate::id::RouteDigest;

    fn new_id() -> RecordingId {
        RecordingId::new(
            StartPosition::default(),
            Timestamp::UNIX_EPOCH,
            RouteDigest::UNKNOWN,
            Duration::ZERO,
        )
    }

    #[test]
    fn invented_ids_do_not_keep_a_real_one_from_waiting() {
        let mut bodies = Bodies::default();
        let mut invented = Vec::from_iter((0..AWAITED_MAX).map(|_| bodies.wait_for(new_id())));
        let id = new_id();
        let mut parts = [bodies.wait_for(id), bodies.wait_for(id)];
        bodies.insert(id, "{}".into(), Instant::now()).unwrap();

        assert!(parts.iter_mut().all(|part| part.try_recv().is_ok()));
        assert_eq!(invented[1].try_recv(), Err(TryRecvError::Closed));
        assert_eq!(invented[2].try_recv(), Err(TryRecvError::Empty));
    }

    #[test]
    fn a_held_body_stays_until_it_is_dropped_or_a_new_one_needs_the_room() {
        let mut bodies = Bodies::default();
        let body = Bytes::from(vec![b' '; BYTES_MAX / 3]);
        let now = Instant::now();
        let ids = [new_id(), new_id()];
        let held = ids.map(|id| {
            bodies.insert(id, body.clone(), now).unwrap();
            bodies.hold(&id).unwrap()
        });
        let other_part = bodies.hold(&ids[0]).unwrap();
        let later = now + 2 * AGE_MAX;
        bodies.sweep(later);
        assert!(bodies.get(&ids[0]).is_none());
        assert!(held.iter().all(|held| held.json().is_some()));

        let id = new_id();
        bodies.insert(id, body, later).unwrap();
        assert!(bodies.get(&id).is_some() && held[1].json().is_some());
        assert!(held[0].json().is_none() && other_part.json().is_none());

        drop(held);
        bodies.sweep(later + 2 * AGE_MAX);
        assert_eq!((bodies.held.len(), bodies.bytes), (0, 0));
    }

    #[test]
    fn the_oldest_bodies_make_room() {
        let mut bodies = Bodies::default();
        let body = Bytes::from(vec![b' '; BYTES_MAX / 3]);
        let now = Instant::now();
        let ids = [new_id(), new_id(), new_id()];
        for id in ids {
            bodies.insert(id, body.clone(), now).unwrap();
        }
        assert_eq!(ids.map(|id| bodies.get(&id).is_some()), [false, true, true]);

        bodies.sweep(now + 2 * AGE_MAX);
        assert_eq!((bodies.by_id.len(), bodies.bytes), (0, 0));
    }
}
