//! Electric's shape protocol on top of live queries.
