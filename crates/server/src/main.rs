//! The tidings binary: configuration, wiring, drain and commands.

#![deny(
    clippy::print_stderr,
    reason = "it panics where the reader of stderr has left"
)]

mod admin;
mod backup;
mod cli;
mod command;
mod config;
mod disks;
mod doctor;
mod engine;
mod event_log;
mod health;
mod holder;
mod log;
mod metrics;
mod migrate;
mod nats_sync;
mod new_epoch;
mod open_files;
mod outcome;
mod reload;
mod retention;
mod rollback;
mod serve;
mod sources;
mod token;
mod validity;

use std::process::ExitCode;

use mimalloc::MiMalloc;

use cli::{Cli, Command};

/// A watch is a dozen small allocations that outlive the request's larger ones, and every delivery
/// makes and frees a few more; `docs/decisions/0008-mimalloc.md` has the figures.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    // First of all: whatever makes a connection asks for the provider of the process.
    let installed = rustls::crypto::aws_lc_rs::default_provider().install_default();
    debug_assert!(installed.is_ok(), "nothing else installs a provider");
    match Cli::from_arguments().command {
        Command::Serve(args) => outcome::exit_code(serve::run(&args)),
        Command::Dev(args) => outcome::exit_code(serve::run_dev(&args)),
        Command::Reload(args) => outcome::exit_code(reload::run(&args)),
        Command::Proxy(args) => outcome::exit_code(serve::run_proxy(&args)),
        Command::Relay(args) => outcome::exit_code(serve::run_relay(&args)),
        Command::Demo(args) => outcome::exit_code(serve::run_demo(&args)),
        Command::Token(command) => outcome::exit_code(token::run(&command)),
        Command::Doctor(args) => doctor::run(&args),
        Command::Backup(args) => outcome::exit_code(backup::backup(&args)),
        Command::Restore(args) => outcome::exit_code(backup::restore(&args)),
        Command::Migrate(args) => outcome::exit_code(migrate::run(&args)),
        Command::NewEpoch(args) => outcome::exit_code(new_epoch::run(&args)),
        Command::Completions { shell } => outcome::exit_code(cli::print_completions(shell)),
        Command::Health(args) => outcome::exit_code(health::run(&args)),
        Command::Client(command) => command::run(command),
    }
}
