//! Checks the events that one reader receives against the answer's script, over all its requests.

use std::time::Duration;

use anyhow::Context;

use super::model::Script;
use crate::clock;

/// How a stream ended for its reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The body ended, or the status was 204. A client takes the answer as complete.
    Clean,
    /// The status was 410.
    Failed,
}

#[derive(Debug)]
pub(super) struct Reader {
    script: Script,
    /// The position of the event that must come next.
    next: u32,
    /// The greatest `next` so far. A reload from the start must get at least this far again.
    pub(super) received: u32,
    pub(super) last_id: Option<String>,
    /// The bytes of an incomplete event.
    pending: Vec<u8>,
    /// For each token, the time from when it was due until its first delivery.
    pub(super) delays: Vec<Duration>,
    pub(super) lost_or_repeated: u32,
    pub(super) is_cut_cleanly: bool,
}

impl Reader {
    pub(super) fn new(script: Script) -> Self {
        Self {
            script,
            next: 0,
            received: 0,
            last_id: None,
            pending: Vec::new(),
            delays: Vec::new(),
            lost_or_repeated: 0,
            is_cut_cleanly: false,
        }
    }

    /// Expects the answer from its start again.
    pub(super) fn rewind(&mut self) {
        self.next = 0;
        self.last_id = None;
    }

    pub(super) fn begin_response(&mut self) {
        self.pending.clear();
    }

    pub(super) fn receive(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let mut pending = std::mem::take(&mut self.pending);
        pending.extend_from_slice(bytes);
        let mut done = 0;
        while let Some(len) = memchr::memmem::find(&pending[done..], b"\n\n") {
            for line in str::from_utf8(&pending[done..done + len])?.lines() {
                match line.split_once(": ") {
                    Some(("id", id)) => id.clone_into(self.last_id.get_or_insert_default()),
                    Some(("data", data)) => self.check(data)?,
                    _ => {}
                }
            }
            done += len + 2;
        }
        pending.drain(..done);
        self.pending = pending;
        Ok(())
    }

    fn check(&mut self, data: &str) -> anyhow::Result<()> {
        let event = self.script.parse(data);
        let (position, due) = event.with_context(|| format!("unexpected event {data:?}"))?;
        let Some(skipped) = position.checked_sub(self.next) else {
            self.lost_or_repeated += 1;
            return Ok(());
        };
        self.lost_or_repeated += skipped;
        self.next = position + 1;
        if self.next > self.received {
            self.received = self.next;
            self.delays
                .extend(due.map(|due| clock::now().saturating_sub(due)));
        }
        Ok(())
    }

    pub(super) fn finish(&mut self, end: End) {
        self.lost_or_repeated += self.received - self.next;
        self.is_cut_cleanly |= end == End::Clean && self.next < self.script.events();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Eight events.
    const SCRIPT: Script = Script {
        tokens: 3,
        interval_ms: 0,
    };

    /// Reads each list of positions from the start, and returns the errors that were counted.
    async fn read(responses: &[&[u32]], end: End) -> (u32, bool) {
        let mut reader = Reader::new(SCRIPT);
        for positions in responses {
            reader.rewind();
            for &position in *positions {
                let data = SCRIPT.generate(Duration::ZERO, position).await;
                for byte in format!(":\nid: {position}\ndata: {data}\n\n").bytes() {
                    reader.receive(&[byte]).unwrap();
                }
            }
        }
        reader.finish(end);
        (reader.lost_or_repeated, reader.is_cut_cleanly)
    }

    #[tokio::test]
    async fn gaps_repeats_shorter_replays_and_early_clean_ends_are_counted() {
        let whole = [0, 1, 2, 3, 4, 5, 6, 7];
        assert_eq!(read(&[&[0, 1, 2], &whole], End::Clean).await, (0, false));
        assert_eq!(read(&[&[0, 1, 2]], End::Failed).await, (0, false));
        assert_eq!(read(&[&[0, 1, 4]], End::Failed).await, (2, false));
        assert_eq!(read(&[&[0, 1, 2, 2, 3]], End::Failed).await, (1, false));
        assert_eq!(read(&[&[0, 1, 2], &[0, 1]], End::Failed).await, (1, false));
        assert_eq!(read(&[&whole[..7]], End::Clean).await, (0, true));
    }
}
