//! Keeps the statements of recordings until their pages subscribe.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use source::{Code, Fault};
use tokio::sync::watch;

use super::id::RecordingId;

/// How long a page has to subscribe.
const AGE_MAX: Duration = Duration::from_secs(60);

/// Beyond this, the oldest are dropped. It holds a minute of 50 typical requests a second.
const BYTES_MAX: usize = 64 << 20;

/// The memory for an entry besides its body.
const ENTRY_BYTES: usize = 200;

/// The subscriptions that can wait for their statements. Anyone can make up an ID.
const AWAITED_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Bodies {
    by_id: HashMap<RecordingId, Bytes>,
    /// When each arrived, oldest first.
    arrivals: VecDeque<(Instant, RecordingId)>,
    bytes: usize,
    awaited: HashMap<RecordingId, watch::Sender<Option<Bytes>>>,
}

impl Bodies {
    /// Returns false if it has this body already.
    pub(super) fn insert(
        &mut self,
        id: RecordingId,
        body: Bytes,
        now: Instant,
    ) -> Result<bool, Fault> {
        match self.by_id.get(&id) {
            Some(known) if *known == body => return Ok(false),
            Some(_) => {
                let detail = "the recording already has other statements; send them all at once, \
                              after the request's last one";
                return Err(Fault::detailed(Code::BadBody, detail));
            }
            None => {}
        }
        if let Some(waiters) = self.awaited.remove(&id) {
            waiters.send_replace(Some(body.clone()));
        }
        self.bytes += ENTRY_BYTES + body.len();
        self.by_id.insert(id, body);
        self.arrivals.push_back((now, id));
        self.trim(now);
        Ok(true)
    }

    pub(super) fn get(&self, id: &RecordingId) -> Option<Bytes> {
        self.by_id.get(id).cloned()
    }

    /// Returns a channel that has the body, or will get it, unless too many are awaited.
    pub(super) fn watch(&mut self, id: RecordingId) -> Option<watch::Receiver<Option<Bytes>>> {
        if let Some(body) = self.get(&id) {
            return Some(watch::channel(Some(body)).1);
        }
        let has_room = self.awaited.len() < AWAITED_MAX;
        has_room.then(|| self.awaited.entry(id).or_default().subscribe())
    }

    /// Forgets what has expired.
    pub(super) fn sweep(&mut self, now: Instant) {
        self.trim(now);
        self.awaited.retain(|_, waiters| !waiters.is_closed());
    }

    fn trim(&mut self, now: Instant) {
        while let Some((_, id)) = self
            .arrivals
            .pop_front_if(|(arrived, _)| self.bytes > BYTES_MAX || now - *arrived > AGE_MAX)
        {
            let removed = self.by_id.remove(&id);
            self.bytes -= ENTRY_BYTES + removed.map_or(0, |body| body.len());
        }
    }
}
