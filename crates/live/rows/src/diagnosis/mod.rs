//! What an operator sees of the queries: their plans, statistics and errors.

pub(crate) mod explain;
pub(crate) mod inspect;
