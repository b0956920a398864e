//! The commands of `tidings` that need no server configuration, and the terminal output that all
//! commands share.
//!
//! A command's module has its arguments, which implement [`Run`]. The binary lists the commands,
//! starts the runtime, and turns a [`Failure`] into the exit code. Data goes to stdout, and
//! everything else to stderr.

#![deny(clippy::print_stderr, reason = "it panics if stderr is a closed pipe")]

pub mod append;
pub mod application;
pub mod archive;
mod connect;
pub mod doctor;
pub mod edit;
pub mod emit;
pub mod events;
pub mod export;
mod failure;
pub mod fetch;
pub mod graph;
pub mod hold;
pub mod import;
mod lines;
pub mod list;
pub mod lookup;
pub mod mailbox;
pub mod mcp;
pub mod moving;
pub mod mutate;
mod output;
pub mod owner;
pub mod production;
pub mod publish;
pub mod query;
pub mod search;
mod source;
pub mod stderr;
pub mod terminal;
pub mod value;
pub mod versions;
pub mod watch;
mod web;

use std::pin::Pin;

pub use failure::Failure;
pub use output::Output;

/// A running command. It is boxed because an `async fn` is compiled in the crate that polls it,
/// which would be the binary.
pub type Running<'a> = Pin<Box<dyn Future<Output = Result<(), Failure>> + 'a>>;

/// The parsed arguments of a command.
pub trait Run {
    /// Runs the command to its end. Not cancel-safe.
    fn run(&self) -> Running<'_>;
}

macro_rules! impl_run {
    ($($arguments:ty => $function:path,)*) => {$(
        impl Run for $arguments {
            fn run(&self) -> Running<'_> {
                Box::pin($function(self))
            }
        }
    )*};
}

impl_run! {
    append::AppendArgs => append::run,
    archive::ArchiveArgs => archive::run,
    edit::EditArgs => edit::run,
    emit::EmitArgs => emit::run,
    events::EventsCommand => events::run,
    export::ExportArgs => export::run,
    fetch::FetchArgs => fetch::run,
    graph::GraphArgs => graph::run,
    hold::CreateArgs => Self::execute,
    hold::EndArgs => Self::execute,
    hold::PublishArgs => Self::execute,
    hold::StatusArgs => Self::execute,
    import::ImportArgs => import::run,
    list::ListArgs => list::run,
    lookup::LookupArgs => lookup::run,
    mailbox::MailboxCommand => mailbox::run,
    mcp::McpArgs => mcp::run,
    moving::MoveArgs => moving::run,
    mutate::MutateArgs => mutate::run,
    publish::PublishArgs => publish::run,
    query::QueryCommand => query::run,
    search::SearchArgs => search::run,
    versions::VersionsArgs => versions::run,
    watch::WatchArgs => watch::run,
}
