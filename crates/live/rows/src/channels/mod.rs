//! What channels take from the database: policies that run a query, and records.

mod barrier;
pub(crate) mod policy;
pub(crate) mod records;
