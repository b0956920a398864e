//! What a feed carries and which part of it a subscription is told of.

use std::fmt;
use std::sync::Arc;

/// What a feed carries.
pub trait Change: fmt::Debug + Send + Sync + 'static {
    /// The fewest numbers that the source [skips](crate::Skips) at a start, if it does.
    const SKIP_MIN: Option<u64> = None;

    /// The name that scopes are matched against: segments joined by `/`, such as `/notes/tea.md`.
    ///
    /// It is asked for under the feed's lock, so it is a field and not a computation, and the same
    /// text every time.
    fn name(&self) -> &str;

    /// True if every subscription receives this change, whatever its scope.
    fn is_broadcast(&self) -> bool {
        false
    }

    /// What it costs to keep, in bytes, the same every time. It counts where the ring has a bound
    /// in bytes; changes that only name something have no need of one.
    fn bytes(&self) -> usize {
        0
    }
}

/// Which changes a subscription is told of.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Scope {
    /// The changes with exactly this name.
    Exact(Arc<str>),
    /// The changes whose name begins with this text, which ends in `/` or `?`.
    Prefix(Arc<str>),
}

impl Scope {
    /// True if a change of this name is in the scope.
    pub fn contains(&self, name: &str) -> bool {
        match self {
            Self::Exact(exact) => name == &**exact,
            Self::Prefix(prefix) => name.starts_with(&**prefix),
        }
    }

    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Exact(text) | Self::Prefix(text) => text,
        }
    }

    pub(crate) const fn is_prefix(&self) -> bool {
        matches!(self, Self::Prefix(_))
    }
}
