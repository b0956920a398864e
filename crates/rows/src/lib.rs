//! Live queries and mutations.
