//! The state of the change stream.

use std::sync::Arc;

use database::{Database, Error};

use crate::schema::Schema;

/// A running stream.
#[derive(Debug)]
pub struct Stream {
    /// The declarations that it covers.
    pub schema: Arc<Schema>,
    /// Identifies the database and its timeline, in hex digits.
    pub database: String,
    /// True if other nodes follow it too.
    pub is_clustered: bool,
}

impl Stream {
    /// The stream of `engine` must already cover `schema`.
    pub(crate) fn new(schema: Arc<Schema>, database: String, engine: &dyn Database) -> Self {
        for query in schema.queries.values() {
            query.learn_generation(engine);
        }
        Self {
            schema,
            database,
            is_clustered: engine.generation().is_some(),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Status {
    /// The current stream or, during an outage, the last.
    pub(crate) stream: Option<Arc<Stream>>,
    /// Why it is not running, or lacks its declarations.
    pub(crate) error: Option<Error>,
    /// True if it runs again after a migration, while its declarations are being planned.
    pub(crate) is_resumed: bool,
}

impl Status {
    /// True if commits reach the matcher.
    pub(crate) const fn is_following(&self) -> bool {
        self.error.is_none() || self.is_resumed
    }
}
