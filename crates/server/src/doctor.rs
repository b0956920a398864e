//! `tidings doctor`: what is wrong around a server, and the command that mends it.
//!
//! It changes no data, so it can be run beside a server as well as before a start. Each
//! module looks at one thing and gives findings; none stops the others. What takes effect only
//! with `--new-epoch` is the one exception: that opens the data directory as a server does, and is
//! refused while one has it.

mod certificate;
mod clock;
mod cluster;
mod connections;
mod database;
mod disk;
mod journal;
mod names;
mod ports;
pub(crate) mod script;
mod server;
mod socket_table;
mod stores;
mod tokens;
mod tree;

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use clap::Args;
use commands::doctor::finding::{self, Finding, Level};
use commands::doctor::page::PageArgs;
use commands::stderr::say;
use commands::terminal::{printable_json, printable_lines};
use jiff::Timestamp;
use rustix::fs::{Access, access};

use crate::config::{FileFlags, Flag, Settings};
use crate::holder::Holder;
use crate::outcome;

/// Arguments of `tidings doctor`.
#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    page: PageArgs,
    #[command(flatten)]
    files: FileFlags,
    /// Database, such as sqlite:app.db or postgres://USER@HOST/NAME.
    #[arg(long, value_name = "URL")]
    database: Option<String>,
    /// Address of a running server's admin listener [default: `serve.admin`].
    #[arg(long, value_name = "ADDR")]
    admin: Option<String>,
    /// Start a new epoch, which makes every watcher resynchronise. Required after a file system
    /// rollback.
    #[arg(long)]
    new_epoch: bool,
    /// Print only one SQL script, with everything that the database lacks. Nothing is run.
    #[arg(long, conflicts_with_all = ["json", "new_epoch"])]
    sql: bool,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// What every look is about.
struct Surroundings<'a> {
    settings: &'a Settings,
    now: Timestamp,
    /// The process that has the data directory in use.
    holder: Option<u32>,
}

/// Runs the command: exit code 0 if nothing is bad, 1 otherwise.
pub(crate) fn run(args: &DoctorArgs) -> ExitCode {
    match examine(args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => outcome::exit_code(Err(error)),
    }
}

/// Says what was found; true if nothing of it is bad.
fn examine(args: &DoctorArgs) -> anyhow::Result<bool> {
    if let Some(findings) = args.page.examine()? {
        return report(&findings, args.json);
    }
    let flags = [
        Flag::database(args.database.as_deref()),
        Flag::new("--admin", "serve.admin", args.admin.as_deref()),
    ];
    let settings = Settings::load(&args.files, &flags, std::env::vars_os())?;
    if args.new_epoch {
        return begin_epoch(&settings).map(|()| true);
    }
    if args.sql {
        return script::print(&as_in_development(&settings)).map(|()| true);
    }
    report(&findings(&settings), args.json)
}

fn report(findings: &[Finding], is_json: bool) -> anyhow::Result<bool> {
    let text = match is_json {
        true => printable_json(&finding::as_json(findings)),
        false => printable_lines(&finding::as_lines(&finding::arrange(findings))),
    };
    io::stdout().write_all(text.as_bytes())?;
    Ok(findings.iter().all(|finding| finding.level != Level::Bad))
}

fn findings(settings: &Settings) -> Vec<Finding> {
    let mut found = Vec::new();
    let holder = holder(settings, &mut found);
    let around = Surroundings {
        settings,
        now: Timestamp::now(),
        holder,
    };
    server::examine(&around, &mut found);
    let checked = crate::serve::check_settings(settings);
    if let Err(error) = settings.refusals().before(checked) {
        let fix = "tidings serve --check   # after correcting this";
        found.push(Finding::bad("settings", format!("{error:#}"), fix));
    }
    if let Err(error) = documents::check_ancestors(&settings.data) {
        found.push(Finding::bad(
            "directory",
            error.to_string(),
            "tidings serve --data DIR",
        ));
    }
    certificate::examine(&around, &mut found);
    ports::examine(&around, &mut found);
    connections::examine(&around, &mut found);
    tokens::examine(&around, &mut found);
    if let Err(error) = crate::backup::check_no_restore(settings) {
        let fix = "tidings restore FILE --force";
        found.push(Finding::bad("directory", error.to_string(), fix));
    } else if settings.data.is_dir() {
        disk::examine(&around, &mut found);
        tree::examine(&around, &mut found);
        journal::examine(&around, &mut found);
        stores::examine(settings, &mut found);
    }
    database::examine(&as_in_development(settings), &mut found);
    let before = found.len();
    cluster::examine(settings, &mut found);
    let can_ask_bus = found[before..]
        .iter()
        .all(|finding| finding.level != Level::Bad);
    found.extend(stores::events(settings, can_ask_bus));
    clock::examine(&around, &mut found);
    found
}

/// Without a file, only `tidings dev` has a use for a database: it records all tables.
fn as_in_development(settings: &Settings) -> Settings {
    let mut changed = settings.clone();
    let applies = settings.file.is_none() && settings.database_url.is_some();
    if applies && changed.record_by_default("`tidings dev`").is_ok() {
        changed
    } else {
        settings.clone()
    }
}

fn holder(settings: &Settings, found: &mut Vec<Finding>) -> Option<u32> {
    const SUBJECT: &str = "directory";

    let data = settings.data.display();
    if !settings.data.exists() && settings.is_clustered() {
        found.push(Finding::ok(SUBJECT, format!("the node will create {data}")));
        return None;
    }
    if !settings.data.is_dir() {
        if can_create(&settings.data) {
            let what = format!("{data} does not exist yet; created at the first start");
            found.push(Finding::ok(SUBJECT, what));
            return None;
        }
        let what = format!("cannot create the data directory {data}");
        let fix = "tidings serve --data DIR   # a directory that this user can write";
        found.push(Finding::bad(SUBJECT, what, fix));
        return None;
    }
    match Holder::of(&settings.private_dir().join("lock")) {
        Ok(Holder::Nobody) => {
            found.push(Finding::ok(SUBJECT, format!("{data} is not in use")));
            None
        }
        Ok(Holder::Process(pid)) => {
            let what = format!("{data} is in use by process {pid}");
            found.push(Finding::ok(SUBJECT, what));
            Some(pid)
        }
        Ok(Holder::Unnamed) => {
            let what = format!("{data} is in use by an unidentified process");
            let mend = "tidings doctor   # retry in a moment";
            found.push(Finding::warn(SUBJECT, what, mend));
            None
        }
        Err(error) => {
            let what = format!("cannot read the lock file of {data}: {error}");
            let mend = format!("chown -R \"$USER\" '{data}'");
            found.push(Finding::bad(SUBJECT, what, mend));
            None
        }
    }
}

/// True if the nearest existing ancestor of `path` is a writable directory.
fn can_create(path: &Path) -> bool {
    Path::new(".")
        .join(path)
        .ancestors()
        .find(|ancestor| ancestor.symlink_metadata().is_ok())
        .is_some_and(|ancestor| ancestor.is_dir() && access(ancestor, Access::WRITE_OK).is_ok())
}

/// Opens the data directory as a server does, begins an epoch and says so.
fn begin_epoch(settings: &Settings) -> anyhow::Result<()> {
    let data = settings.data.display();
    anyhow::ensure!(
        settings.data.is_dir(),
        "data directory {data} does not exist"
    );
    let (documents, head) = crate::rollback::start_epochs(settings)?;
    commands::owner::warn_if_different(&settings.data);
    say!("{data} contains {documents} documents; the current cursor is {head}.");
    say!("Started a new epoch: reconnecting watchers will receive a gap.");
    Ok(())
}
