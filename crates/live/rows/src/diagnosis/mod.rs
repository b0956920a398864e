//! What an operator sees of the queries: their plans, statistics and errors.

pub(crate) mod explain;
pub(crate) mod inspect;
pub(crate) mod old_values;
pub(crate) mod redact;
pub(crate) mod stats;
