//! `tidings events`: the commands of the event log.

mod maintain;
mod read;
mod watch;
mod write;

use clap::Subcommand;
use client::http::events::EventLog;

use super::connect::Connection;
use super::failure::Failure;
use super::output::Output;
pub(super) use watch::watch;

/// A command of the event log.
#[derive(Debug, Subcommand)]
pub enum EventsCommand {
    /// Append one batch of events, and print its version and cursor.
    Append(write::AppendArgs),
    /// Print an aggregate's events: version, type and data.
    Read(read::ReadArgs),
    /// Print the events of many aggregates in commit order.
    Log(read::LogArgs),
    /// List orgs, an org's types, or a type's aggregates with their versions.
    List(read::ListArgs),
    /// Print which aggregates change, as it happens.
    Watch(watch::WatchArgs),
    /// Drop an aggregate's oldest batches.
    Trim(write::TrimArgs),
    /// Delete an aggregate.
    Delete(write::DeleteArgs),
    /// Print the size and position of each shard.
    Stats(Connection),
    /// Erase trimmed and deleted events from disk now.
    Compact(Connection),
}

pub(super) async fn run(command: &EventsCommand) -> Result<(), Failure> {
    match command {
        EventsCommand::Append(args) => write::append(args).await,
        EventsCommand::Read(args) => read::read(args).await,
        EventsCommand::Log(args) => read::log(args).await,
        EventsCommand::List(args) => read::list(args).await,
        EventsCommand::Watch(args) => watch::run(args).await,
        EventsCommand::Trim(args) => write::trim(args).await,
        EventsCommand::Delete(args) => write::delete(args).await,
        EventsCommand::Stats(connection) => maintain::stats(connection).await,
        EventsCommand::Compact(connection) => maintain::compact(connection).await,
    }
}

async fn connect(connection: &Connection) -> Result<(EventLog, Output), Failure> {
    Ok((
        connection.web().await?.events(),
        Output::new(connection.json),
    ))
}
