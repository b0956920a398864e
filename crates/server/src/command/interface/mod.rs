//! `tidings check` and `tidings types`: the declarations as clients see them.

mod compare;
mod model;
mod typescript;

use std::path::{Path, PathBuf};

use anyhow::bail;
use clap::Args;
use commands::stderr::say;
use commands::terminal::printable;
use commands::{Failure, Output};
use rows::Manifest;
use serde_json::json;

use crate::config::{ConfigError, Settings};
use crate::engine::{Checked, DatabaseFlags};
use model::Interface;

/// Arguments of `tidings check`.
#[derive(Args, Debug)]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    database: DatabaseFlags,
    /// List the changes that would break clients of an earlier `check --json`; exit with 1 if any.
    #[arg(long, value_name = "OLD.json")]
    against: Option<PathBuf>,
    /// Print the queries, mutations and channels as one JSON object.
    #[arg(long)]
    json: bool,
}

pub(super) async fn check(args: &CheckArgs) -> anyhow::Result<()> {
    let old = args.against.as_deref().map(read).transpose()?;
    let loaded = load_for_check(&args.database).await;
    let mut output = Output::new(args.json);
    if args.json
        && let Err(error) = &loaded
    {
        output.line(&json!({ "problems": crate::engine::problems(error) }), &[])?;
    }
    let (current, webhook_count) = loaded?;
    let old = old.as_ref();
    let breaking = old.map(|old| compare::breaking_changes(old, &current));
    if args.json {
        let mut record = serde_json::to_value(&current)?;
        if let Some(breaking) = &breaking {
            record["breaking"] = json!(breaking);
        }
        output.line(&record, &[])?;
    } else {
        breaking
            .iter()
            .flatten()
            .try_for_each(|change| output.line(&(), &[change]))?;
    }
    if let Some(old) = old {
        for change in compare::changed_columns(old, &current) {
            say!("warning: {}", printable(&change));
        }
    }
    if let Some((old, count @ 1..)) = old.zip(breaking.map(|changes| changes.len())) {
        let failure = Failure::no(format!("changes that would break running clients: {count}"));
        bail!(failure.fix(printable(&fix(old, &current))));
    }
    let mut counts = current
        .sections()
        .map(|(name, items)| format!("{name}: {}", items.len()))
        .to_vec();
    if webhook_count > 0 {
        counts.push(format!("webhooks: {webhook_count}"));
    }
    say!("The configuration is valid ({}).", counts.join(", "));
    Ok(())
}

fn fix(old: &Interface, current: &Interface) -> String {
    let keep = "keep the old declarations until those clients are updated";
    match &compare::mutation_fixes(old, current)[..] {
        [] => keep.to_owned(),
        fixes => format!("{}; otherwise {keep}", fixes.join(", ")),
    }
}

pub(super) async fn types(flags: &DatabaseFlags) -> anyhow::Result<()> {
    let (interface, _) = load(flags.settings()?, false).await?;
    let module = typescript::module(&interface);
    Ok(Output::new(false).bytes(module.as_bytes())?)
}

/// What `tidings types` prints, given the manifest of a running server.
pub(crate) fn typescript(
    mut manifest: Option<Manifest>,
    settings: &Settings,
) -> anyhow::Result<String> {
    // It also lists the statements that were tried with `--sql`.
    let declared = settings.rows()?.queries;
    if let Some(manifest) = &mut manifest {
        manifest
            .queries
            .retain(|query| declared.contains_key(&query.name));
    }
    Ok(typescript::module(&Interface::new(manifest, settings)?))
}

/// Fails with every refused setting, and then with the problems of the declarations.
async fn load_for_check(flags: &DatabaseFlags) -> anyhow::Result<(Interface, usize)> {
    let settings = flags.read()?;
    let refusals = crate::retention::review(&settings).await;
    refusals.before(load(settings, true).await)
}

/// Also counts the webhooks, if it is to `diagnose` them.
async fn load(settings: Settings, diagnose: bool) -> anyhow::Result<(Interface, usize)> {
    anyhow::ensure!(
        settings.file.is_some() || settings.uses_database(),
        ConfigError::NoFile
    );
    let checked = match Checked::open(&settings).await {
        Err(error) if diagnose => {
            let results = [
                settings.check_webhooks(None).map_err(anyhow::Error::from),
                settings
                    .pusher_apps()
                    .map(drop)
                    .map_err(anyhow::Error::from),
                Err(error),
            ];
            return Err(crate::engine::check_all(results).expect_err("one result is an error"));
        }
        checked => checked?,
    };
    let mut webhook_count = 0;
    if diagnose {
        settings.check_webhooks(checked.as_ref().map(|checked| &checked.schema))?;
        crate::event_log::check_layout(&settings)?;
        webhook_count = settings.webhooks()?.len();
        settings.pusher_apps()?;
    }
    if diagnose && let Some(checked) = &checked {
        checked.diagnose().await?;
        for warning in checked.warnings().await? {
            say!("warning: {}", printable(&warning));
        }
    }
    let manifest = checked.map(|checked| checked.schema.manifest());
    Ok((Interface::new(manifest, &settings)?, webhook_count))
}

fn read(path: &Path) -> Result<Interface, Failure> {
    let text = std::fs::read_to_string(path).map_err(anyhow::Error::from);
    text.and_then(|text| Interface::parse(&text))
        .map_err(|error| {
            Failure::usage(printable(&format!("--against {}: {error}", path.display())))
                .fix("create the file from the deployed configuration with `tidings check --json`")
        })
}
