//! SQLite as the database of live queries.
//!
//! The application writes from its own process. Triggers append the keys of changed rows to a log
//! table, and a thread reads each batch of keys together with the current rows. The triggers use no
//! column outside the primary key, so they cannot prevent a migration. With
//! `capture = "poll"` there are no triggers, and `polling` only reports that the file has changed.
//!
//! [`ResumeFile`] is independent of that database, and is also used with Postgres.

mod backup;
mod catalog;
mod changes;
mod checkpoint;
mod connection;
mod engine;
mod error;
mod file;
mod follower;
mod heap;
mod install;
mod log;
mod math;
mod polling;
mod quiet;
mod reads;
mod resume;
mod schema;
mod script;
mod statement;
mod stream;
mod tools;
mod transaction;
mod triggers;
mod wal;
mod write;

pub use backup::{backup, reset_history};
pub use engine::Sqlite;
pub use heap::limit_heap;
pub use resume::ResumeFile;
pub use tools::{CHANGE_COUNTS, ORPHANED_TRIGGERS};
