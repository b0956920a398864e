//! Watches: notifications of which aggregates changed, live or replayed from the journal.

mod reader;
mod subscribe;
mod watchers;
mod window;

pub(crate) use watchers::Watchers;
