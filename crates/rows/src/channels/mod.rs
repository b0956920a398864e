//! What channels take from the database: policies that run a query, and records.

mod policy;
pub(crate) mod records;
