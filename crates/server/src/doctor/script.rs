//! `tidings doctor --sql`: one script for everything that the database lacks.

use std::io::{self, Write};

use postgres::Script;
use rows::Needs;

use super::finding::Finding;
use crate::config::{DatabaseUrl, Settings};
use crate::engine;

pub(super) fn print(settings: &Settings) -> anyhow::Result<()> {
    let script = engine::block_on(text(settings))?;
    Ok(write!(io::stdout(), "{script}")?)
}

pub(crate) async fn text(settings: &Settings) -> anyhow::Result<String> {
    let mut script = build(settings).await?;
    if script.statement_count() == 0 {
        script.note("There is no statement to run for your application's tables.");
    }
    Ok(script.to_string())
}

/// Points to the script if it has a statement. The other findings report why it cannot be built.
pub(super) fn finding(settings: &Settings) -> Option<Finding> {
    let script = engine::block_on(build(settings)).ok()?;
    (script.statement_count() > 0).then(|| {
        let text = "one script has all the SQL that an administrator should run";
        let fix = "tidings doctor --sql > setup.sql   # with the same options; review it first";
        Finding::warn("database", text, fix)
    })
}

async fn build(settings: &Settings) -> anyhow::Result<Script> {
    if let DatabaseUrl::Mysql(_) | DatabaseUrl::Sqlite(_) = settings.database()? {
        return Ok(Script::default());
    }
    let postgres = engine::open_postgres(settings)?;
    let config = settings.rows()?;
    let needs = Needs::find(&postgres, &config, &settings.query_limits).await?;
    let script = postgres.setup_script(&needs.tables, needs.needs_receipts);
    let mut script = script.await?;
    if !needs.unplanned.is_empty() {
        script.note(&format!(
            "These cannot be planned yet, so their tables may be missing above: {}.\n\
             Run `tidings doctor` again afterwards.",
            Vec::from_iter(needs.unplanned).join(", ")
        ));
    }
    Ok(script)
}
