//! Checks that the database is reachable, matches the declarations and allows change capture.

use bytesize::ByteSize;
use postgres::cluster::Slot;
use sqlite::CHANGE_COUNTS;

use super::finding::Finding;
use crate::config::{DatabaseUrl, Settings};
use crate::engine::{self, Checked};

const SUBJECT: &str = "database";

pub(super) fn examine(settings: &Settings, found: &mut Vec<Finding>) {
    let outcome = engine::block_on(async {
        if let Some(checked) = Checked::open(settings).await? {
            checked.diagnose().await?;
            let unusable = Vec::from_iter(checked.schema.unusable_tables());
            let key = |id| checked.schema.listing_key(id);
            let exception = unusable.first().map_or_else(String::new, |(id, _)| {
                let count = unusable.len();
                format!(", except for {count} of the tables in `{}`", key(*id))
            });
            let text = format!(
                "{} is ready for live queries{exception}",
                settings.database()?
            );
            found.push(Finding::ok(SUBJECT, text));
            let warnings = checked.warnings().await?;
            for warning in &warnings {
                found.push(Finding::advice(SUBJECT, warning));
            }
            // The warnings include only the tables that are listed without a wildcard.
            for (id, problem) in unusable {
                let warning = format!("{}: {problem}", key(id));
                if !warnings.contains(&warning) {
                    found.push(Finding::advice(SUBJECT, &warning));
                }
            }
            // The application's files may be elsewhere, so its driver cannot always be recognised.
            let is_sqlite = matches!(settings.database()?, DatabaseUrl::Sqlite(_));
            if is_sqlite && !warnings.iter().any(|warning| warning == CHANGE_COUNTS) {
                found.push(Finding::ok(SUBJECT, CHANGE_COUNTS));
            }
            found.extend(missing_indexes(&checked).await?);
            // The server starts without these tables, and captures each on its first use.
            let possible = checked.schema.possible_capture();
            if let Some(&id) = (&possible.tables - &checked.schema.capture.tables).first() {
                for problem in checked.database.diagnose(&possible).await? {
                    found.push(Finding::advice(SUBJECT, &format!("{}: {problem}", key(id))));
                }
            }
            let unused = checked.schema.unused_tables(&*checked.database).await?;
            if !unused.is_empty() {
                let text = format!(
                    "no query reads these captured tables: {}",
                    unused.join(", ")
                );
                let fix = "tidings uninstall --unused   # unless another server reads them";
                found.push(Finding::warn(SUBJECT, text, fix));
            }
            if let DatabaseUrl::Postgres(_) = settings.database()? {
                let slots = engine::open_postgres(settings)?.cluster_slots().await?;
                found.extend(slots.iter().map(describe_slot));
            }
        }
        Ok(())
    });
    if let Err(error) = outcome {
        let fix = "correct that, and confirm with `tidings check`";
        for mut problem in engine::problems(&error) {
            if problem == database::Error::Locked.to_string() {
                let holder = async { Ok(engine::open(settings)?.lock_holder().await?) };
                problem = engine::block_on(holder).ok().flatten().unwrap_or(problem);
            }
            found.push(Finding::failure(SUBJECT, &problem, fix));
        }
    }
}

async fn missing_indexes(checked: &Checked) -> anyhow::Result<Vec<Finding>> {
    let mut found = Vec::new();
    for query in checked.schema.manifest().queries {
        let name = &query.name;
        let missing = checked.schema.missing_indexes(name, &*checked.database);
        for warning in missing.await? {
            found.push(Finding::advice("queries", &format!("{name}: {warning}")));
        }
    }
    Ok(found)
}

fn describe_slot(slot: &Slot) -> Finding {
    let (name, retained) = (&slot.name, ByteSize(slot.retained_bytes));
    if slot.is_active {
        let text = format!("a node reads the cluster's slot {name}, which retains {retained}");
        return Finding::ok(SUBJECT, text);
    }
    let text = format!(
        "no node reads the cluster's slot {name}, so Postgres retains its WAL: {retained} so far"
    );
    let fix = format!(
        "start a node, or repair what stops the running ones. Only if the cluster is gone for \
         good: tidings sql \"select pg_drop_replication_slot('{name}')\""
    );
    Finding::warn(SUBJECT, text, fix)
}
