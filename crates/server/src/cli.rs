//! The command line: every command of `tidings`.
//!
//! Data goes to stdout, everything else to stderr. A flag beats its environment variable, which
//! beats the configuration file, which beats the default.

use std::io::{self, Write};

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use crate::backup::{BackupArgs, RestoreArgs};
use crate::command::ClientCommand;
use crate::doctor::DoctorArgs;
use crate::health::HealthArgs;
use crate::migrate::MigrateArgs;
use crate::new_epoch::NewEpochArgs;
use crate::reload::ReloadArgs;
use crate::serve::{DemoArgs, DevArgs, ProxyArgs, RelayArgs, ServeArgs};
use crate::token::TokenCommand;

/// What `--version` prints after the program's name.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("TIDINGS_COMMIT"), ")");

const ABOUT: &str = "\
Tidings makes a web application's pages live: each updates when a write changes what it has read.
It also serves live SQL queries, event logs, documents, channels and held streams.

Start here:
  tidings demo    See live pages in a sample application
  tidings dev     In your application's directory: find its database, and show the lines to add";

/// The command line.
#[derive(Debug, Parser)]
#[command(name = "tidings", version = VERSION, about = ABOUT, long_about = None)]
pub(crate) struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Parses the process's arguments. Without any, the command is `serve`.
    pub(crate) fn from_arguments() -> Self {
        let arguments = std::env::args_os();
        let default = (arguments.len() == 1).then(|| "serve".into());
        Self::parse_from(arguments.chain(default))
    }
}

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Serve the live pages of a sample application, in dev mode.
    Demo(DemoArgs),
    /// Make your application's pages live in dev mode, and reload the configuration when saved.
    Dev(Box<DevArgs>),
    /// Run the server (the default without arguments).
    Serve(Box<ServeArgs>),
    /// Apply changed declarations, webhooks, Pusher applications, `[live]` and `[recordings]` to
    /// the server on this machine.
    Reload(ReloadArgs),
    /// Run the server as a reverse proxy that holds streams open for a backend.
    Proxy(Box<ProxyArgs>),
    /// Serve another server's documents to many watchers, over one upstream watch.
    Relay(Box<RelayArgs>),
    /// Manage access tokens and public paths.
    Token(TokenCommand),
    /// Diagnose problems with a server's setup or a live page, and suggest fixes.
    Doctor(DoctorArgs),
    /// Copy the embedded stores into one file. The server can keep running.
    Backup(BackupArgs),
    /// Restore the embedded stores from a backup. The server must be stopped.
    Restore(RestoreArgs),
    /// Copy a stopped server's documents and event log to a cluster.
    Migrate(MigrateArgs),
    /// Invalidate a stopped cluster's cursors, after NATS or the bucket was restored.
    NewEpoch(NewEpochArgs),
    /// Print a completion script for a shell.
    ///
    /// For example, add `source <(tidings completions bash)` to ~/.bashrc.
    Completions {
        /// The shell.
        #[arg(ignore_case = true)]
        shell: Shell,
    },
    /// Exit with 0 if the server on this machine is ready, and with 1 if not.
    Health(HealthArgs),
    /// What speaks to a server.
    #[command(flatten)]
    Client(ClientCommand),
}

/// Writes the completion script for `shell` to stdout.
pub(crate) fn print_completions(shell: Shell) -> anyhow::Result<()> {
    // `generate` panics if its writer fails, as a closed pipe does.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "tidings", &mut script);
    Ok(io::stdout().write_all(&script)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_commands_in_the_files_for_deployment_are_commands() {
        let deploy = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy");
        for (file, marker, expected) in [
            ("tidings.service", "=/usr/local/bin/tidings ", 2),
            ("Containerfile", " CONTAINER tidings ", 2),
        ] {
            let text = std::fs::read_to_string(deploy.join(file)).unwrap();
            let commands = text.lines().filter_map(|line| line.split_once(marker));
            let mut count = 0;
            for (_, arguments) in commands {
                let words = arguments
                    .split_whitespace()
                    .map(|word| word.replace('\'', ""));
                let line = std::iter::once("tidings".to_owned()).chain(words);
                Cli::try_parse_from(line).unwrap_or_else(|error| panic!("{file}: {error}"));
                count += 1;
            }
            assert_eq!(count, expected, "{file}");
        }
    }
}
