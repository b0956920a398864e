//! Proves by transaction IDs that the sink has every commit of a snapshot.
//!
//! Suppose that the sink has all of the snapshot `10:12:10`, in which 10 is in progress and 12 has
//! not completed. The snapshot `13:13:` adds only 10 and 12. If both were streamed, the sink has
//! all of it too. The proof fails if one of them rolled back or changed no published table.

use database::Visibility;

/// Bounds the memory and the work. A proof that needs more transactions fails.
const XIDS_MAX: usize = 256;

/// A value of `pg_current_snapshot()`. Its IDs have their epochs, so they do not wrap around.
#[derive(Clone)]
pub(crate) struct XidSnapshot {
    xmax: u64,
    in_progress: Vec<u64>,
}

impl XidSnapshot {
    /// Parses `xmin:xmax:xip,...`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut xids = text
            .split_terminator([':', ','])
            .map(|xid| xid.parse().ok());
        Some(Self {
            xmax: xids.nth(1)??,
            in_progress: xids.collect::<Option<_>>()?,
        })
    }

    /// Grows whenever a transaction completes, so it orders the snapshots of a server.
    pub(crate) const fn completed(&self) -> u64 {
        self.xmax.saturating_sub(self.in_progress.len() as u64)
    }

    pub(crate) fn visibility(&self) -> Visibility {
        Visibility::Transactions {
            xmax: self.xmax as u32,
            in_progress: self.in_progress.iter().map(|&xid| xid as u32).collect(),
        }
    }
}

#[derive(Default)]
pub(crate) struct Delivered {
    /// A snapshot whose commits the sink has.
    baseline: Option<XidSnapshot>,
    /// Some of the later transactions that the sink has.
    xids: Vec<u32>,
}

impl Delivered {
    pub(crate) fn record(&mut self, xid: u32) {
        if self.baseline.is_some() && self.xids.len() < XIDS_MAX {
            self.xids.push(xid);
        }
    }

    /// True if the sink is known to have every commit of `snapshot`.
    pub(crate) fn covers(&self, snapshot: &XidSnapshot) -> bool {
        let Some(baseline) = &self.baseline else {
            return false;
        };
        let candidates = baseline.in_progress.iter().copied();
        candidates
            .chain(baseline.xmax..snapshot.xmax)
            .filter(|xid| *xid < snapshot.xmax && !snapshot.in_progress.contains(xid))
            .all(|xid| self.xids.contains(&(xid as u32)))
    }

    /// Notes that the sink has every commit of `snapshot`.
    pub(crate) fn advance(&mut self, snapshot: &XidSnapshot) {
        let previous = self.baseline.as_ref().map_or(0, |baseline| baseline.xmax);
        let Some(distance) = snapshot.xmax.checked_sub(previous) else {
            return;
        };
        // After a long distance, an ID without its epoch could be taken for a future one.
        let is_near = distance <= XIDS_MAX as u64;
        let visibility = snapshot.visibility();
        self.xids
            .retain(|&xid| is_near && !visibility.includes(0, xid));
        self.baseline = Some(snapshot.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_newly_completed_transaction_must_be_delivered() {
        let snapshot = |text| XidSnapshot::parse(text).unwrap();
        let mut delivered = Delivered::default();
        assert!(!delivered.covers(&snapshot("10:12:10")));
        delivered.advance(&snapshot("10:12:10"));
        assert!(!delivered.covers(&snapshot("10:13:10")));
        delivered.record(12);
        assert!(delivered.covers(&snapshot("10:13:10")));
        assert!(!delivered.covers(&snapshot("13:13:")));
        delivered.record(10);
        assert!(delivered.covers(&snapshot("13:13:")));
        assert!(!delivered.covers(&snapshot("4294967309:4294967309:")));
    }
}
