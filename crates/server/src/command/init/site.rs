//! `tidings init --site`: writes the production setup for live pages.

use std::path::{Path, absolute};

use anyhow::Context;
use auth::{Keyring, NewToken};
use commands::Output;
use commands::production::Setup;
use commands::stderr::say;
use commands::terminal::printable;
use rows::Needs;
use serde_json::json;
use url::Url;

use crate::config::{DatabaseUrl, Flag, Settings};
use crate::{doctor, engine};

pub(super) async fn run(
    site: &Url,
    path: &Path,
    given: &Settings,
    is_json: bool,
) -> anyhow::Result<()> {
    let setup = Setup {
        config_path: absolute(path)?,
        site: site.clone(),
        http: given.http.context("live pages need `serve.http`")?,
        database_url: match given.database()? {
            DatabaseUrl::Sqlite(file) => format!("sqlite:{}", absolute(file)?.display()),
            DatabaseUrl::Mysql(url) | DatabaseUrl::Postgres(url) => url.to_owned(),
        },
    };
    let flags = [Flag::database(Some(&setup.database_url))];
    let settings = Settings::of_text(&path.to_string_lossy(), &setup.config(), &flags)?;
    let database = engine::open(&settings)?;
    // A wrong URL fails here, before any file exists.
    database.catalog().await?;
    let mut warnings = database.warnings().await?;
    for name in ["PGPASSWORD", "MYSQL_PWD"] {
        if std::env::var_os(name).is_some() {
            warnings.push(format!(
                "the service will lack {name}; put it into `database.url`"
            ));
        }
    }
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
