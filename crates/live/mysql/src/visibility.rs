//! Works out up to which position commits are visible. The server streams a commit before that.
//!
//! Commits become visible in the order of the log. MariaDB reports the last one. MySQL only counts
//! those that are *in flight*: logged, but not yet visible. They are then the last in the log:
//!
//! ```text
//! the stream has delivered   10  20  30  40
//! in flight afterwards       2                so at most 30 and 40, and 20 is visible
//! the stream has delivered   10  20  30  40  50  60
//! in flight afterwards       2                40 is visible, although the count was never 0
//! ```
//!
//! Commits in flight that the stream has not delivered only make the result lower.

use std::collections::{BTreeMap, VecDeque};

use database::Error;

use crate::binlog::{Ending, position};
use crate::client::{Connection, Flavor, unexpected_response};

/// More commits than can be in flight, where each needs a connection.
const RECENT_LEN: usize = 8192;

/// The nearest claims are kept, since the stream reaches them first.
const CLAIMS_LEN: usize = 64;

/// What the stream has delivered, and how much of it every new snapshot includes.
#[derive(Debug)]
pub(crate) struct Horizon {
    head: u64,
    /// The position of the last commit that has written something.
    last_write: u64,
    last_xa_commit: u64,
    confirmed: u64,
    recent: VecDeque<(u64, Ending)>,
    /// The positions that MariaDB has reported before the stream has shown them, each with the head
    /// at that time. Without them, a stream that lags under constant writes would confirm nothing.
    claims: BTreeMap<u64, u64>,
}

/// What the server says about its commits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Evidence {
    InFlight(usize),
    /// Its file and offset can come from different moments, if another session asks too.
    LastVisible(u64),
    None,
}

impl Horizon {
    pub(crate) const fn new(start: u64) -> Self {
        Self {
            head: start,
            last_write: start,
            last_xa_commit: 0,
            confirmed: start,
            recent: VecDeque::new(),
            claims: BTreeMap::new(),
        }
    }

    pub(crate) const fn head(&self) -> u64 {
        self.head
    }

    /// Every later snapshot includes the commits up to this position.
    pub(crate) const fn visible(&self) -> u64 {
        match self.confirmed >= self.last_write {
            true => self.head,
            false => self.confirmed,
        }
    }

    pub(crate) const fn awaits_xa_commit(&self) -> bool {
        self.last_xa_commit > self.confirmed
    }

    pub(crate) fn push(&mut self, seq: u64, ending: Ending) {
        self.confirmed = self.visible();
        self.head = seq;
        for (claimed, asked_at) in self.claims.extract_if(..=seq, |_, _| true) {
            if claimed == seq {
                self.confirmed = self.confirmed.max(asked_at);
            }
        }
        if ending != Ending::Bookkeeping {
            self.last_write = seq;
        }
        if ending == Ending::XaCommit {
            self.last_xa_commit = seq;
        }
        if self.recent.len() == RECENT_LEN {
            self.recent.pop_front();
        }
        self.recent.push_back((seq, ending));
    }

    /// Takes `evidence` that was asked for when the head was at `asked_at`.
    pub(crate) fn confirm(&mut self, evidence: Evidence, asked_at: u64) {
        let mut newest_first = self.recent.iter().rev();
        let confirmed = match evidence {
            Evidence::InFlight(0) => Some(asked_at),
            // One session can log a statement and a transaction together, and then counts once.
            Evidence::InFlight(count) => newest_first
                .filter(|(seq, ending)| *seq <= asked_at && *ending == Ending::Xid)
                .nth(count)
                .map(|(seq, _)| *seq),
            Evidence::LastVisible(last) if last > self.head => {
                self.claims.insert(last, asked_at);
                if self.claims.len() > CLAIMS_LEN {
                    self.claims.pop_last();
                }
                None
            }
            Evidence::LastVisible(last) => newest_first
                .any(|(seq, _)| *seq == last)
                .then_some(last.min(asked_at)),
            Evidence::None => None,
        };
        self.confirmed = self.confirmed.max(confirmed.unwrap_or(0));
    }
}

impl Evidence {
    /// `connection` must not have a snapshot, whose position MariaDB would report instead.
    pub(crate) async fn ask(
        connection: &mut Connection,
        awaits_xa_commit: bool,
    ) -> Result<Self, Error> {
        match connection.server.flavor {
            Flavor::Mysql => {
                let sql = "show global status like 'Ongoing_anonymous_transaction_count'";
                let [_, anonymous] = connection.query_one(sql).await?;
                let anonymous: usize = anonymous.parse().map_err(|_| unexpected_response())?;
                // Each GTID is followed by `#` and its owner.
                let [owned] = connection.query_one("select @@global.gtid_owned").await?;
                Ok(Self::InFlight(anonymous + owned.matches('#').count()))
            }
            Flavor::Mariadb => {
                // Its position passes an XA COMMIT before InnoDB does. Until then, that is listed.
                if awaits_xa_commit && !connection.query::<1>("xa recover").await?.is_empty() {
                    return Ok(Self::None);
                }
                let sql = "show status like 'Binlog\\_snapshot\\_%'";
                let rows = connection.query(sql).await?;
                let [[_, file], [_, offset]] = &rows[..] else {
                    return Err(unexpected_response());
                };
                let last = offset
                    .parse()
                    .ok()
                    .and_then(|offset| position(file, offset));
                Ok(last.map_or(Self::None, Self::LastVisible))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivered(commits: &[(u64, Ending)]) -> Horizon {
        let mut horizon = Horizon::new(1);
        for (seq, ending) in commits {
            horizon.push(*seq, *ending);
        }
        horizon
    }

    #[test]
    fn all_but_the_commits_in_flight_are_visible() {
        let mut horizon = delivered(&[10, 20, 30, 40, 50].map(|seq| (seq, Ending::Xid)));
        horizon.confirm(Evidence::InFlight(4), 40);
        assert_eq!(horizon.visible(), 1);
        horizon.confirm(Evidence::InFlight(2), 40);
        assert_eq!(horizon.visible(), 20);
        horizon.confirm(Evidence::InFlight(0), 40);
        assert_eq!(horizon.visible(), 40, "50 was logged after the count");
    }

    #[test]
    fn a_statement_can_be_in_flight_with_the_next_transaction() {
        let commits = [
            (10, Ending::Xid),
            (20, Ending::Statement),
            (30, Ending::Xid),
        ];
        let mut horizon = delivered(&commits);
        horizon.confirm(Evidence::InFlight(1), 30);
        assert_eq!(horizon.visible(), 10);
    }

    #[test]
    fn a_position_counts_only_if_the_stream_has_shown_it() {
        let mut horizon = delivered(&[(10, Ending::Xid), (20, Ending::Xid)]);
        for mixed in [15, 99] {
            horizon.confirm(Evidence::LastVisible(mixed), 20);
        }
        assert_eq!(horizon.visible(), 1);
        horizon.confirm(Evidence::LastVisible(10), 20);
        assert_eq!(horizon.visible(), 10);
    }

    #[test]
    fn a_stream_that_lags_confirms_a_position_when_it_reaches_it() {
        let mut horizon = delivered(&[(10, Ending::Xid)]);
        horizon.confirm(Evidence::LastVisible(15), 10);
        horizon.confirm(Evidence::LastVisible(30), 10);
        horizon.push(20, Ending::Xid);
        assert_eq!(horizon.visible(), 1, "no commit has ended at 15");
        horizon.push(30, Ending::Xid);
        assert_eq!(horizon.visible(), 10);
    }

    #[test]
    fn a_rotation_is_visible_with_the_commit_before_it() {
        let mut horizon = delivered(&[(10, Ending::Xid), (20, Ending::Bookkeeping)]);
        assert_eq!(horizon.visible(), 1);
        horizon.confirm(Evidence::InFlight(0), 10);
        horizon.push(30, Ending::Xid);
        assert_eq!(horizon.visible(), 20);
    }
}
