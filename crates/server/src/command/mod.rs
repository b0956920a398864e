//! Lists the client commands, and implements those that read the configuration or open the
//! database. The [`commands`] crate has the others.
//!
//! Data goes to stdout, everything else to stderr. A reader that closes the pipe ends a command
//! quietly and with success. How a command ends is its exit code: see [`Failure`].

mod events;
mod hold;
mod init;
mod interface;
mod query;
mod sql;
mod webhooks;

use std::process::ExitCode;

use clap::Subcommand;
use commands::{
    Failure, Run, append, archive, edit, emit, export, fetch, graph, import, list, lookup, mailbox,
    mcp, moving, mutate, publish, search, versions, watch,
};

use crate::config::ConfigError;
use crate::outcome::told;
pub(crate) use interface::typescript;

/// A command that uses a server or the database.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// Append text to a document.
    Append(append::AppendArgs),
    /// Archive or restore a document.
    Archive(archive::ArchiveArgs),
    /// Validate queries, mutations, channels and webhooks. Needs no running server.
    Check(interface::CheckArgs),
    /// Open a document in an editor and publish the result.
    Edit(edit::EditArgs),
    /// Publish an event on a channel.
    Emit(emit::EmitArgs),
    /// Append to, read, watch and maintain the event log.
    #[command(subcommand)]
    Events(events::EventsCommand),
    /// Export the current documents to a local directory as plain files.
    Export(export::ExportArgs),
    /// Print a document.
    Fetch(fetch::FetchArgs),
    /// Print the documents that link to or from a document.
    Graph(graph::GraphArgs),
    /// Publish to held streams, close them, or sign URLs for them.
    #[command(subcommand)]
    Hold(hold::HoldCommand),
    /// Publish the files in a local directory.
    Import(import::ImportArgs),
    /// Write a configuration with a live query for each table, or with --site a production setup.
    ///
    /// Without --database, uses the SQLite file in the working directory, or creates app.db.
    Init(init::InitArgs),
    /// List the contents of a directory.
    List(list::ListArgs),
    /// Search titles, file names and tags.
    Lookup(lookup::LookupArgs),
    /// Send, claim, answer and close the tasks of agents.
    #[command(subcommand)]
    Mailbox(mailbox::MailboxCommand),
    /// Serve the Model Context Protocol on stdin and stdout, through a running server.
    Mcp(mcp::McpArgs),
    /// Move or rename a note with its history, and repair its links.
    Move(moving::MoveArgs),
    /// Run a mutation, and print its cursor and the changed records.
    Mutate(mutate::MutateArgs),
    /// Create a document or publish a new version.
    Publish(publish::PublishArgs),
    /// List, read, watch or explain live queries.
    #[command(subcommand)]
    Query(query::QueryCommand),
    /// Search the text of documents, and print the path, title and an excerpt of each match.
    Search(search::SearchArgs),
    /// Run SQL directly on the database, and print the number of changed rows.
    Sql(sql::SqlArgs),
    /// Print TypeScript types for queries, mutations and channels. Needs no running server.
    Types(crate::engine::DatabaseFlags),
    /// Remove what Tidings added to the database. Your data and this program are kept.
    ///
    /// Drops the triggers, bookkeeping tables, publication and replication slots of Tidings, and
    /// deletes no files.
    /// Stop the server first, or it will install them again.
    Uninstall(sql::UninstallArgs),
    /// List the versions of a document.
    Versions(versions::VersionsArgs),
    /// Print each change as it happens.
    Watch(watch::WatchArgs),
    /// Move a webhook past a request that its receiver keeps rejecting.
    #[command(subcommand)]
    Webhooks(webhooks::WebhooksCommand),
}

/// Runs the command and says how it ended.
pub(crate) fn run(command: ClientCommand) -> ExitCode {
    // What the client says on its own; the sockets below it only say what it says again.
    let log = std::env::var("TIDINGS_LOG").ok();
    let log = log.filter(|filter| !filter.trim().is_empty());
    let log = log.unwrap_or_else(|| "off,client=warn,events=warn".to_owned());
    if let Err(error) = crate::log::start(&log, crate::config::LogFormat::Text) {
        return Failure::usage(error).tell();
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let ended = match runtime {
        Ok(runtime) => runtime.block_on(dispatch(command)),
        Err(error) => Err(error.into()),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.tell(),
    }
}

async fn dispatch(command: ClientCommand) -> Result<(), Failure> {
    match command {
        ClientCommand::Append(args) => args.run().await,
        ClientCommand::Archive(args) => args.run().await,
        ClientCommand::Check(args) => Box::pin(interface::check(&args)).await.map_err(classify),
        ClientCommand::Edit(args) => args.run().await,
        ClientCommand::Emit(args) => args.run().await,
        ClientCommand::Events(command) => events::run(&command).await,
        ClientCommand::Export(args) => args.run().await,
        ClientCommand::Fetch(args) => args.run().await,
        ClientCommand::Graph(args) => args.run().await,
        ClientCommand::Hold(command) => hold::run(&command).await,
        ClientCommand::Import(args) => args.run().await,
        ClientCommand::Init(args) => Box::pin(init::run(&args)).await.map_err(classify),
        ClientCommand::List(args) => args.run().await,
        ClientCommand::Lookup(args) => args.run().await,
        ClientCommand::Mailbox(command) => command.run().await,
        ClientCommand::Mcp(args) => args.run().await,
        ClientCommand::Move(args) => args.run().await,
        ClientCommand::Mutate(args) => args.run().await,
        ClientCommand::Publish(args) => args.run().await,
        ClientCommand::Query(command) => query::run(&command).await,
        ClientCommand::Search(args) => args.run().await,
        ClientCommand::Sql(args) => sql::run(&args).await.map_err(classify),
        ClientCommand::Types(flags) => interface::types(&flags).await.map_err(classify),
        ClientCommand::Uninstall(args) => sql::uninstall(&args).await.map_err(classify),
        ClientCommand::Versions(args) => args.run().await,
        ClientCommand::Watch(args) => args.run().await,
        ClientCommand::Webhooks(command) => webhooks::run(&command).await.map_err(classify),
    }
}

/// Chooses the exit code for an error of a command in this crate.
fn classify(error: anyhow::Error) -> Failure {
    error
        .downcast()
        .unwrap_or_else(|error| match error.downcast_ref() {
            Some(database::Error::Unavailable(_) | database::Error::Locked) => {
                Failure::unreachable(told(&error))
            }
            _ if error.is::<ConfigError>() => Failure::usage(told(&error)),
            _ => Failure::no(told(&error)),
        })
}
