//! A position in every shard that a scope covers.

use std::fmt;
use std::str::FromStr;

use wire::{Cursor, CursorError};

use super::super::api::ApiError;

/// One cursor per shard. Its text is the cursors joined by commas, with an empty one for a shard
/// that has none yet, and is the same in every client. The default has no cursors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position(pub(super) Vec<Option<Cursor>>);

impl Position {
    /// Rejects a position that belongs to another scope or another log.
    pub(super) fn check_len(&self, shards: usize) -> Result<(), ApiError> {
        match self.0.len() {
            len if len == 0 || len == shards => Ok(()),
            len => Err(ApiError::Request(format!(
                "the position has {len} cursor(s), but the scope covers {shards} shard(s)"
            ))),
        }
    }
}

impl From<Cursor> for Position {
    fn from(cursor: Cursor) -> Self {
        Self(vec![Some(cursor)])
    }
}

impl FromIterator<Cursor> for Position {
    fn from_iter<I: IntoIterator<Item = Cursor>>(cursors: I) -> Self {
        Self(cursors.into_iter().map(Some).collect())
    }
}

impl FromStr for Position {
    type Err = CursorError;

    fn from_str(text: &str) -> Result<Self, CursorError> {
        let parse = |part: &str| (!part.is_empty()).then(|| part.parse()).transpose();
        match text.trim() {
            "" => Ok(Self::default()),
            text => text
                .split(',')
                .map(parse)
                .collect::<Result<_, _>>()
                .map(Self),
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text =
            |cursor: &Option<Cursor>| cursor.as_ref().map(Cursor::to_string).unwrap_or_default();
        f.write_str(&self.0.iter().map(text).collect::<Vec<_>>().join(","))
    }
}
