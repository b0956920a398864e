//! What channels take from the database: policies that run a query, and records.

mod barrier;
mod policy;
pub(crate) mod records;
