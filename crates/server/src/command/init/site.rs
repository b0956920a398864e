//! `tidings init --site`: writes the production setup for live pages.

use std::path::Path;

use anyhow::Context;
use auth::{Keyring, NewToken};
use commands::Output;
use commands::production::{Setup, Unit};
use commands::stderr::say;
use commands::terminal::printable;
use rows::Needs;
use serde_json::json;
use url::Url;

use super::service_url;
use crate::config::{DatabaseUrl, Flag, Settings};
use crate::{doctor, engine};

pub(super) async fn run(
    site: &Url,
    path: &Path,
    given: &Settings,
    is_json: bool,
) -> anyhow::Result<()> {
    let mut warnings = unsaved_keys(given);
    let setup = setup(site, path, given, &mut warnings)?;
    let flags = [Flag::database(Some(&setup.database_url))];
    let settings = Settings::of_text(&path.to_string_lossy(), &setup.config(), &flags)?;
    let database = engine::open(&settings)?;
    // A wrong URL fails here, before any file exists.
    database.catalog().await?;
    warnings.extend(database.warnings().await?);
    let scripts = Box::pin(scripts(&settings)).await?;

    let scratch = tempfile::tempdir()?;
    let keyring = Keyring {
        tokens: scratch.path().join("tokens.toml"),
        closed: scratch.path().join("closed.toml"),
    };
    let added = keyring.add(&NewToken {
        label: Some("application".to_owned()),
        record: true,
        ..NewToken::default()
    })?;
    let tokens_file = std::fs::read_to_string(&keyring.tokens)?;
    let files = setup.write(added.token.expose(), &tokens_file, scripts)?;
    if is_json {
        let record = json!({ "files": files, "warnings": warnings });
        return Ok(Output::new(true).line(&record, &[])?);
    }
    say!(
        "Wrote these files for {}:\n\n  {}\n",
        settings.database()?,
        files.join("\n  ")
    );
    for warning in warnings {
        say!("warning: {}", printable(&warning));
    }
    say!("Next, prepare the database, and start the service: docs/operations/production.md");
    Ok(())
}

/// The service has none of this process's variables, so the files get the effective settings.
fn setup(
    site: &Url,
    path: &Path,
    given: &Settings,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Setup> {
    let mut unit = Unit::default();
    let config_path = unit.use_config(path)?;
    unit.inherit_roots()?;
    let database_url = service_url::resolve(given.database()?, &mut unit, warnings)?;
    let mut resolve = |url: &str| match DatabaseUrl::parse(url) {
        Ok(parsed @ DatabaseUrl::Postgres(_)) => service_url::resolve(parsed, &mut unit, warnings),
        _ => Ok(url.to_owned()),
    };
    // JSON's strings and arrays are valid in TOML.
    let mut keys = given.database_keys();
    if let Some(url) = &given.replication_url {
        keys.push(("replication_url", json!(resolve(url.as_str())?).to_string()));
    }
    if !given.replicas.is_empty() {
        let urls = given.replicas.iter().map(|url| resolve(url.as_str()));
        let urls: Vec<String> = urls.collect::<Result<_, _>>()?;
        keys.push(("replicas", json!(urls).to_string()));
    }
    warnings.dedup();
    warnings.extend(unit.warnings());
    Ok(Setup {
        config_path,
        site: site.clone(),
        http: given.http.context("live pages need `serve.http`")?,
        database_url,
        database_keys: Vec::from_iter(keys.iter().map(|(name, value)| format!("{name} = {value}"))),
        unit,
    })
}

/// Names the keys that variables set here, and that the files will not have.
fn unsaved_keys(given: &Settings) -> Vec<String> {
    let is_saved = |key: &str| key == "serve.http" || key.starts_with("database.");
    let unsaved = given.configured.iter().filter(|key| !is_saved(key));
    let warning = |key| {
        format!("the service will lack the variable that sets `{key}`; set that key in its file")
    };
    unsaved.map(warning).collect()
}

/// The name and the text of each SQL file.
async fn scripts(settings: &Settings) -> anyhow::Result<Vec<(&'static str, String)>> {
    let mut scripts = vec![("setup.sql", doctor::script::text(settings).await?)];
    if let DatabaseUrl::Postgres(_) = settings.database()? {
        let postgres = engine::open_postgres(settings)?;
        let needs = Needs::find(&postgres, &settings.rows()?, &settings.query_limits).await?;
        let script = postgres.old_rows_script(&needs.tables).await?;
        scripts.push(("replica-identity.sql", script.to_string()));
    }
    Ok(scripts)
}
