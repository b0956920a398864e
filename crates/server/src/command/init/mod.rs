//! `tidings init`: writes a first configuration for a database.

mod service_url;
mod site;
mod template;

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;

use anyhow::bail;
use clap::Args;
use commands::application::{check_rails_file, is_sqlite_file};
use commands::production::parse_site_url;
use commands::stderr::say;
use commands::terminal::printable;
use commands::{Failure, Output};
use database::Catalog;
use rows::Schema;
use serde_json::json;
use url::Url;

use crate::config::{DEFAULT_FILE, DatabaseUrl, Flag, Settings};
use crate::engine::{self, DatabaseFlags};
use template::Template;

const POLLING: &str = "Postgres cannot stream changes yet, so `tidings dev` will poll them; \
    `tidings doctor --sql` prints what `tidings serve` needs";

/// Arguments of `tidings init`.
#[derive(Args, Debug)]
pub(crate) struct InitArgs {
    #[command(flatten)]
    database: DatabaseFlags,
    /// Write the production setup for this site's live pages instead, in the directory of --config.
    #[arg(long, value_name = "URL", value_parser = parse_site_url)]
    site: Option<Url>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(args: &InitArgs) -> anyhow::Result<()> {
    let path = args
        .database
        .config
        .clone()
        .unwrap_or_else(|| DEFAULT_FILE.into());
    let file = path.display().to_string();
    if path.exists() {
        let failure = Failure::no(format!("{file} already exists"));
        bail!(failure.fix("edit it, or write another file with --config FILE"));
    }
    let flags = [Flag::database(args.database.database.as_deref())];
    let mut settings = Settings::of_text(&file, "", &flags)?;
    if let Some(site) = &args.site {
        return Box::pin(site::run(site, &path, &settings, args.json)).await;
    }
    let mut warnings = Vec::new();
    let mut database = if settings.uses_database() {
        engine::open(&settings)?
    } else {
        let sqlite_file = find_sqlite()?;
        warnings.extend(check_rails_file(&sqlite_file).err());
        settings.use_sqlite(&sqlite_file);
        engine::create(&settings)?
    };
    let catalog = database.catalog().await?;
    let mut template = Template::new(settings.database()?.to_string(), &catalog);
    if let Some(zone) = template.time_zone {
        // The warnings must be those for the new file.
        settings.time_zone = Some(zone.to_owned());
        database = engine::open(&settings)?;
    }
    let url = settings.database()?;
    let config = Settings::of_text(&file, &template.to_string(), &[])?.rows()?;
    let schema = Schema::load(&*database, &config, &settings.query_limits).await?;
    for problem in &schema.problems {
        template.reject(&problem.name, &problem.message);
    }
    warnings.extend(database.diagnose(&schema.capture).await?);
    warnings.extend(database.warnings().await?);
    warnings.extend(row_security_warning(&catalog));
    warnings.extend(password_warning(url));
    let must_poll = !engine::reasons_to_poll(&settings).await?.is_empty();
    warnings.extend(must_poll.then(|| POLLING.to_owned()));
    File::create_new(&path)
        .and_then(|mut new| new.write_all(template.to_string().as_bytes()))
        .map_err(|error| Failure::no(format!("write {file}: {error}")))?;
    let queries = template.names();
    if args.json {
        let record = json!({ "file": file, "queries": queries, "warnings": warnings });
        return Ok(Output::new(true).line(&record, &[])?);
    }
    say!("Wrote {file} for {url}.");
    for warning in warnings {
        say!("warning: {}", printable(&warning));
    }
    print_next_steps(&queries, &file);
    Ok(())
}

fn print_next_steps(queries: &[&str], file: &str) {
    match queries.first() {
        None => say!("It declares no queries yet; its comments say why, and how to add one."),
        Some(first) => say!(
            "These queries work only in development mode until you change their `policy`: {}\n\n\
             Start the server, then watch a query in another terminal:\n\n  \
             tidings dev{}\n  tidings query watch {first}\n",
            queries.join(", "),
            if file == DEFAULT_FILE {
                String::new()
            } else {
                format!(" --config '{file}'")
            },
        ),
    }
}

/// Says where to put the password, which the file omits.
fn password_warning(url: DatabaseUrl<'_>) -> Option<String> {
    let (full, variable) = match url {
        DatabaseUrl::Postgres(full) => (full, "PGPASSWORD"),
        DatabaseUrl::Mysql(full) => (full, "MYSQL_PWD"),
        DatabaseUrl::Sqlite(_) => return None,
    };
    (full != url.to_string())
        .then(|| format!("the password was not saved; set {variable} or TIDINGS_DATABASE_URL"))
}

/// Names the tables that got no query because one without a role would bypass their row policies.
fn row_security_warning(catalog: &Catalog) -> Option<String> {
    let tables = catalog.tables.iter();
    let restricted = tables.filter(|table| table.is_visible && table.has_row_security);
    let names = Vec::from_iter(restricted.map(|table| table.name.as_str())).join(", ");
    (!names.is_empty()).then(|| {
        format!(
            "no query was written for the tables with row-level security: {names}; to apply their \
             policies, give a query `row_security = \"ROLE\"`"
        )
    })
}

/// The only SQLite file in the working directory, or the name for a new one.
fn find_sqlite() -> Result<PathBuf, Failure> {
    let names = fs::read_dir(".")?
        .flatten()
        .map(|entry| PathBuf::from(entry.file_name()));
    let mut found: Vec<PathBuf> = names.filter(|path| is_sqlite_file(path)).collect();
    if found.len() > 1 {
        found.sort();
        let failure = Failure::usage(format!("found several SQLite databases: {found:?}"));
        return Err(failure.fix("choose one with --database"));
    }
    Ok(found.pop().unwrap_or_else(|| "app.db".into()))
}
