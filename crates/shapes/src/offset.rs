//! The text form of a client's position. No I/O.
//!
//! An offset is `LSN_COUNT` or `LSN_COUNT_LSN`. An LSN is a [`Mark`] as one decimal number, with
//! the stream's position in its upper 64 bits, so LSNs compare as positions do. The digest must be
//! in that number, because an SSE client builds its next offset as `global_last_seen_lsn` + `_0`.

use std::fmt;

use rows::Mark;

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
    /// A later state, from which the client has received a subset. A log that lacks it may not
    /// have the changes to those rows.
    pub(crate) subset: Option<Mark>,
}

impl Start {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mark = |text: &str| {
            let lsn: u128 = text.parse().ok()?;
            let (seq, digest) = ((lsn >> 64) as u64, lsn as u64);
            Some(Mark { seq, digest })
        };
        let (own, completed, subset) = match text.split('_').collect::<Vec<_>>()[..] {
            ["-1"] => return Some(Self::Beginning),
            ["now"] => return Some(Self::Now),
            [own, completed] => (own, completed, None),
            [own, completed, subset] => (own, completed, Some(mark(subset)?)),
            _ => return None,
        };
        Some(Self::At(Offset {
            mark: mark(own)?,
            completed: completed.parse().ok()?,
            subset,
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
                offset.subset.map_or(Ok(()), |it| write!(f, "_{}", lsn(it)))
            }
        }
    }
}

pub(crate) fn lsn(mark: Mark) -> u128 {
    u128::from(mark.seq) << 64 | u128::from(mark.digest)
}
