//! Developer commands, run as `cargo xtask NAME`.

mod build;
mod clients;
mod cluster;
mod cpu_time;
mod deadline;
mod dist;
mod download;
mod failures;
mod install;
mod jobs;
mod lints;
mod macos;
mod skipped;
mod steps;
mod suites;
mod workspace;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use clap::{Parser, Subcommand};

/// Developer commands of Tidings.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Measure the built server beside its peers, and render `docs/benchmarks.md`.
    Bench {
        /// Passed on to the harness, such as `all`, `--quick`, `--render` or the name of a part.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        rest: Vec<String>,
    },
    /// Start three nodes with NATS, Postgres and MinIO on loopback, until Ctrl-C.
    Cluster,
    /// Check the histories of competing clients on such a cluster, under overlapping faults.
    ClusterSoak {
        /// The number of histories, each with a minute of faults.
        #[arg(long, default_value_t = 60)]
        minutes: u64,
        /// Chooses the faults of the first history; the others count up [default: the time].
        #[arg(long)]
        seed: Option<u64>,
        /// The number of clusters that run at once.
        #[arg(long, default_value_t = 1)]
        jobs: u64,
    },
    /// Build a server archive, and npm packages and wheels with and without the server.
    Dist {
        /// Package this server binary instead of a new release build.
        #[arg(long, value_name = "PATH")]
        binary: Option<PathBuf>,
        /// Optimise the server with the profile of a training run. Needs Linux, Postgres and
        /// rustup's `llvm-tools`.
        #[arg(long, conflicts_with = "binary")]
        profile_guided: bool,
        /// Where to write the files [default: target/dist].
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    /// Format and lint checks, as CI runs them.
    Lint {
        /// Only the Rust code.
        #[arg(long, conflicts_with = "clients")]
        rust: bool,
        /// Only the JavaScript and Python code.
        #[arg(long)]
        clients: bool,
    },
    /// Run the core's tests, all tests, some suites, or those that a change needs.
    Test(suites::Options),
    /// Run the simulator of the live query core on fresh seeds, or replay one seed.
    Simulate {
        /// How long.
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
        minutes: u64,
        /// Replay the schedule of this seed.
        #[arg(long, conflicts_with = "minutes")]
        seed: Option<u64>,
    },
    /// Only the tests that bring clients: the TypeScript one, a browser, and those of others.
    Clients,
    /// Type-check for macOS from Linux. Needs Rust's aarch64-apple-darwin target.
    Macos {
        /// A compiler that has the target, if the default one does not.
        #[arg(long, value_name = "PATH")]
        rustc: Option<PathBuf>,
    },
    /// Run a command, and log its CPU time.
    #[cfg(target_os = "linux")]
    #[command(hide = true)]
    Measure(cpu_time::wrapper::Options),
    /// Run every fuzz target for a while. Needs cargo-fuzz.
    Fuzz {
        /// Seconds for each target.
        #[arg(long, default_value_t = 60)]
        seconds: u64,
    },
    /// Write and watch under one fault after another: nothing may be lost, nothing may grow.
    Soak {
        /// How long.
        #[arg(long, default_value_t = 60)]
        minutes: u64,
    },
    /// Unpack a Debian package and its missing dependencies as the directory DIR.
    #[command(hide = true)]
    Unpack { dir: PathBuf, package: String },
    /// Print the path of a tool that tests run, such as `postgres`, or why it cannot be used.
    Which { tool: String },
}

fn main() -> ExitCode {
    let started = Instant::now();
    let result = match Arguments::parse().command {
        Command::Bench { rest } => steps::bench(&rest),
        Command::Cluster => cluster::start(),
        Command::ClusterSoak {
            minutes,
            seed,
            jobs,
        } => cluster::soak(minutes, seed, jobs),
        Command::Dist {
            binary,
            profile_guided,
            out,
        } => dist::build(binary.as_deref(), profile_guided, out.as_deref()),
        Command::Lint { rust: true, .. } => lints::run(lints::rust()),
        Command::Lint { clients: true, .. } => lints::clients().and_then(lints::run),
        Command::Lint { .. } => {
            lints::run(lints::rust()).and_then(|()| lints::clients().and_then(lints::run))
        }
        Command::Test(options) => suites::test(&options),
        Command::Simulate { minutes, seed } => steps::simulate(minutes, seed),
        Command::Clients => suites::test(&suites::Options::clients()),
        Command::Macos { rustc } => macos::check(rustc.as_deref()),
        #[cfg(target_os = "linux")]
        Command::Measure(options) => cpu_time::wrapper::run(&options),
        Command::Fuzz { seconds } => steps::fuzz(seconds),
        Command::Soak { minutes } => steps::soak(minutes),
        Command::Unpack { dir, package } => {
            tools::debian::unpack_into(&dir, &[&package]).map_err(Into::into)
        }
        Command::Which { tool } => steps::which(&tool),
    };
    cpu_time::report(started.elapsed());
    let reported = skipped::report();
    if let Err(error) = result.and(reported) {
        // Returning the error would print this program's backtrace after it.
        eprintln!("error: {error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
