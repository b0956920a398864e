//! The products that are built on one followed database.

use mutations::Mutator;
use posted::PostedQueries;
use prometheus_client::registry::Registry;
use recordings::Recordings;
use rows::Rows;

/// What is served from one database.
#[derive(Clone, Debug)]
pub struct DatabaseSources {
    /// Declared mutations.
    pub mutator: Mutator,
    /// The statements that backends post.
    pub posted: PostedQueries,
    /// Live pages and endpoints.
    pub recordings: Recordings,
    /// The change stream, and declared queries.
    pub rows: Rows,
}

impl DatabaseSources {
    /// Builds the other products on `rows`.
    pub fn new(rows: Rows, registry: &mut Registry) -> Self {
        Self {
            mutator: Mutator::new(&rows, registry),
            posted: PostedQueries::new(rows.clone()),
            recordings: Recordings::new(rows.clone(), registry),
            rows,
        }
    }
}
