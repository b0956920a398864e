//! Tests against real Postgres clusters.

#![cfg(test)]

mod catalog;
mod connections;
mod decoder;
mod failover;
mod fixture;
mod large_transactions;
mod read_ahead;
mod reads;
mod stream;
mod transactions;
mod unstreamed;
mod writes;
