//! Database errors, classified by what the caller can do about them.

/// A failed database operation. Messages never contain a password or row values.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A retry may succeed: the connection failed, or the database is locked.
    #[error("{0}")]
    Unavailable(String),
    /// Another Postgres transaction has locked a relation, or a slow read was cancelled because it
    /// held up the application. Retry later, without holding a connection meanwhile.
    #[error("a table is locked by another transaction")]
    Locked,
    /// This node of a cluster has been cut off from NATS for longer than a failover takes.
    #[error("{0}")]
    Stalled(String),
    /// The database's disk is full. A retry succeeds once there is space.
    #[error("{0}")]
    StorageFull(String),
    /// A setting or permission is missing. The message names the fix.
    #[error("{0}")]
    Setup(String),
    /// The database rejected the statement, or failed to evaluate it.
    #[error("{0}")]
    Sql(String),
    /// The parameter with this index, from zero, is not valid for its type.
    #[error("{message}")]
    Parameter {
        /// The index of the statement.
        statement: usize,
        /// The index of the parameter in the statement.
        index: usize,
        /// The reason, which clients see.
        message: String,
    },
    /// A write violates a constraint, or a trigger rejected it. Clients see the message.
    #[error("{0}")]
    Constraint(String),
    /// The statement ran for longer than [`Options::timeout`](crate::Options::timeout).
    #[error("the statement timed out; make it faster, or raise `database.timeout_ms`")]
    Timeout,
    /// The result exceeds [`Options::result_bytes`](crate::Options::result_bytes).
    #[error("the result is too large; add a LIMIT or raise `limits.queries.result_bytes`")]
    TooLarge,
    /// The result has more rows than the caller allows.
    #[error("the result has too many rows; add a LIMIT or raise `limits.queries.result_rows`")]
    TooManyRows,
    /// The catalog of a stream is out of date.
    #[error("the database schema changed")]
    SchemaChanged,
}

/// A failed script.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{error}")]
pub struct ScriptError {
    /// The cause.
    pub error: Error,
    /// The statement that failed, if one did.
    pub place: Option<ScriptPlace>,
}

/// A place in a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptPlace {
    /// An offset in bytes.
    Offset(usize),
    /// The index of a statement, from zero.
    Statement(usize),
}

impl From<Error> for ScriptError {
    fn from(error: Error) -> Self {
        Self { error, place: None }
    }
}
