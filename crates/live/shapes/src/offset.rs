//! The text form of a client's position. No I/O.
//!
//! An offset is `LSN_COUNT`, or `LSN_COUNT_LOG` after a subset. An LSN is a [`Mark`] as one decimal
//! number, with the stream's position in its upper 64 bits, so LSNs compare as positions do. The
//! digest must be in that number, because an SSE client builds its next offset as
//! `global_last_seen_lsn` + `_0`. The lowest byte of `LOG` counts subsets.

use std::fmt;

use matcher::Mark;

/// Where a request starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// `-1`.
    Beginning,
    /// `now`.
    Now,
    At(Offset),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offset {
    pub(crate) mark: Mark,
    /// At most the number of completed transactions that the client knows of, or 0. See
    /// [`Horizon`](crate::horizon::Horizon).
    pub(crate) completed: u64,
    /// Set if the client has taken subsets since `mark`, and so may have rows of any later state:
    /// the ID of the log that served them all, or 0 if there may be several.
    pub(crate) subset_log: Option<u64>,
    /// Changes with each subset. Electric's client takes five requests at one offset for a loop,
    /// and starts again.
    pub(crate) subset_count: u8,
}

impl Offset {
    /// An offset that no log has, so that the next poll gets `must-refetch`.
    pub(crate) const REFETCH: Self = Self {
        mark: Mark { seq: 0, digest: 1 },
        completed: 0,
        subset_log: None,
        subset_count: 0,
    };

    pub(crate) const fn at(mark: Mark, completed: u64) -> Self {
        Self {
            mark,
            completed,
            ..Self::REFETCH
        }
    }
}

impl Start {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (lsn, completed, subset_log) = match text.split('_').collect::<Vec<_>>()[..] {
            ["-1"] => return Some(Self::Beginning),
            ["now"] => return Some(Self::Now),
            [lsn, completed] => (lsn, completed, None),
            [lsn, completed, log] => (lsn, completed, Some(log.parse::<u64>().ok()?)),
            _ => return None,
        };
        let lsn: u128 = lsn.parse().ok()?;
        let (seq, digest) = ((lsn >> 64) as u64, lsn as u64);
        Some(Self::At(Offset {
            mark: Mark { seq, digest },
            completed: completed.parse().ok()?,
            subset_log: subset_log.map(|log| log & !0xff),
            subset_count: subset_log.unwrap_or(0) as u8,
        }))
    }
}

impl fmt::Display for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Beginning => f.write_str("-1"),
            Self::Now => f.write_str("now"),
            Self::At(offset) => {
                write!(f, "{}_{}", lsn(offset.mark), offset.completed)?;
                let write_log = |log| write!(f, "_{}", log | u64::from(offset.subset_count));
                offset.subset_log.map_or(Ok(()), write_log)
            }
        }
    }
}

pub(crate) fn lsn(mark: Mark) -> u128 {
    u128::from(mark.seq) << 64 | u128::from(mark.digest)
}
