//! Checks that the database is reachable, matches the declarations and allows change capture.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytesize::ByteSize;
use database::{Capture, Table, TableId};
use postgres::cluster::Slot;
use postgres::{LOST_IDENTITY, ReplicaReport};
use sqlite::{CHANGE_COUNTS, ORPHANED_TRIGGERS};

use super::finding::Finding;
use crate::config::{ConfigError, DatabaseUrl, Settings};
use crate::engine::{self, Checked};

const SUBJECT: &str = "database";

/// Nothing can clear this, so it does not count as a warning.
const MIGRATION_LIMITS: &str = "a migration that drops a primary key or makes it deferrable can \
    fail once that table is published, unless a superuser has run the script of `tidings doctor \
    --sql`; for that, and for unlogged tables, see docs/operations/migrations.md#postgres";

pub(super) fn examine(settings: &Settings, found: &mut Vec<Finding>) {
    let outcome = engine::block_on(async {
        if let Some(checked) = Checked::open(settings).await? {
            examine_checked(&checked, settings, found).await?;
        }
        Ok(())
    });
    let failure = outcome.as_ref().err();
    let is_reachable = failure.is_none_or(anyhow::Error::is::<ConfigError>);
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
    if is_reachable {
        found.extend(super::script::finding(settings));
    }
}

async fn examine_checked(
    checked: &Checked,
    settings: &Settings,
    found: &mut Vec<Finding>,
) -> anyhow::Result<()> {
    checked.diagnose().await?;
    let tables = &checked.schema.capture.catalog.tables;
    let third_party = third_party_tables(checked, settings).await?;
    let (polled, unusable): (Vec<_>, Vec<_>) = checked
        .schema
        .unusable_tables()
        .filter(|(id, _)| !third_party.contains(id))
        .partition(|(id, _)| tables[*id].can_be_polled);
    let key = |id| checked.schema.listing_key(id);
    let exception = unusable.first().map_or_else(String::new, |(id, _)| {
        let count = unusable.len();
        format!(", except for {count} of the tables in `{}`", key(*id))
    });
    let url = settings.database()?;
    let purpose = match url {
        DatabaseUrl::Mysql(_) => "live pages",
        DatabaseUrl::Postgres(_) | DatabaseUrl::Sqlite(_) => "live queries",
    };
    let text = format!("{url} is ready for {purpose}{exception}");
    found.push(Finding::ok(SUBJECT, text));
    found.extend(describe_third_party(&third_party, tables));
    let polling = settings.polling();
    let is_streamed = polling.is_none();
    found.extend(polling.map(|text| Finding::ok(SUBJECT, format!("results are {text}"))));
    let warnings = checked.warnings().await?;
    found.extend(warnings.iter().map(|warning| judge(warning)));
    // The warnings include only the tables that are listed without a wildcard.
    for (id, problem) in unusable {
        let warning = format!("{}: {problem}", key(id));
        if !warnings.contains(&warning) {
            found.push(Finding::advice(SUBJECT, &warning));
        }
    }
    if is_streamed {
        let describe = |(id, problem)| polled_table(key(id), problem);
        found.extend(polled.into_iter().map(describe));
    }
    // The application's files may be elsewhere, so its driver cannot always be recognised.
    let is_sqlite = matches!(settings.database()?, DatabaseUrl::Sqlite(_));
    if is_sqlite && is_streamed && !warnings.iter().any(|warning| warning == CHANGE_COUNTS) {
        found.push(Finding::ok(SUBJECT, CHANGE_COUNTS));
    }
    found.extend(missing_indexes(checked).await?);
    // The server starts without these tables, and captures each on its first use.
    let mut possible = checked.schema.possible_capture();
    possible.tables.retain(|id| !third_party.contains(id));
    if let Some(&id) = (&possible.tables - &checked.schema.capture.tables).first() {
        for problem in checked.database.diagnose(&possible).await? {
            found.push(Finding::advice(SUBJECT, &format!("{}: {problem}", key(id))));
        }
    }
    let unused = checked.schema.unused_tables(&*checked.database).await?;
    if !unused.is_empty() {
        let cause = match is_streamed {
            true => "no query reads",
            false => "polling does not need",
        };
        let text = format!("{cause} these captured tables: {}", unused.join(", "));
        let fix = "tidings uninstall --unused   # unless another server reads them";
        found.push(Finding::warn(SUBJECT, text, fix));
    }
    if let DatabaseUrl::Postgres(_) = settings.database()? {
        found.extend(examine_postgres(settings, &possible).await?);
    }
    Ok(())
}

/// The tables of a provider or an extension that only a list such as `recordings.tables` covers.
/// An administrator may be unable to prepare them, so nothing could clear a warning.
async fn third_party_tables(
    checked: &Checked,
    settings: &Settings,
) -> anyhow::Result<BTreeSet<TableId>> {
    let DatabaseUrl::Postgres(_) = settings.database()? else {
        return Ok(BTreeSet::new());
    };
    let schema = &checked.schema;
    let tables = &schema.capture.catalog.tables;
    let found = engine::open_postgres(settings)?
        .third_party_tables(tables)
        .await?;
    let mut listed = &schema.possible_capture().tables - &schema.capture.tables;
    listed.extend(schema.unusable_tables().map(|(id, _)| id));
    listed.retain(|id| found.iter().any(|table| Arc::ptr_eq(table, &tables[*id])));
    Ok(listed)
}

fn describe_third_party(ids: &BTreeSet<TableId>, tables: &[Arc<Table>]) -> Option<Finding> {
    let example = &tables[*ids.first()?];
    let text = format!(
        "not checked: {} of the listed tables, such as {}.{}, which seem to belong to your \
         provider or to an extension; `tidings doctor --sql` has optional statements for them",
        ids.len(),
        example.schema,
        example.name
    );
    Some(Finding::ok(SUBJECT, text))
}

async fn examine_postgres(settings: &Settings, possible: &Capture) -> anyhow::Result<Vec<Finding>> {
    let postgres = engine::open_postgres(settings)?;
    let mut found = Vec::from_iter(postgres.cluster_slots().await?.iter().map(describe_slot));
    found.extend(
        postgres
            .examine_replicas()
            .await?
            .iter()
            .map(describe_replica),
    );
    for warning in postgres.maintenance_warnings().await? {
        found.push(Finding::advice(SUBJECT, &warning));
    }
    if settings.polling().is_some() {
        return Ok(found);
    }
    if settings.recordings().is_some() {
        let all = &possible.catalog.tables;
        let tables = Vec::from_iter(possible.tables.iter().map(|id| all[*id].clone()));
        for warning in postgres.old_rows_warnings(&tables).await? {
            found.push(Finding::advice(SUBJECT, &warning));
        }
    }
    found.push(Finding::ok(SUBJECT, MIGRATION_LIMITS));
    Ok(found)
}

/// What makes the application's writes fail is a failure, although the server can start.
fn judge(warning: &str) -> Finding {
    if warning.starts_with(LOST_IDENTITY) || warning.starts_with(ORPHANED_TRIGGERS) {
        Finding::failure(SUBJECT, warning, "")
    } else {
        Finding::advice(SUBJECT, warning)
    }
}

fn polled_table(key: &str, problem: &str) -> Finding {
    let (cause, fix) = problem.split_once("; ").unwrap_or((problem, "none"));
    let text = format!("{key}: {cause}. Recordings poll it, and so do queries with `refresh`");
    Finding::warn(SUBJECT, text, fix)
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

fn describe_replica(report: &ReplicaReport) -> Finding {
    let name = &report.name;
    match &report.lag {
        Ok(lag) if lag.missing_bytes == 0 => {
            let lag_ms = lag.waited.as_millis();
            let text = format!("the replica {name} is at most {lag_ms} ms behind");
            Finding::ok(SUBJECT, text)
        }
        Ok(lag) => {
            let text = format!(
                "the replica {name} is over {} s and {} behind, and its pages with it",
                lag.waited.as_secs(),
                ByteSize(lag.missing_bytes)
            );
            let fix = "on the replica, check `pg_stat_wal_receiver`, `pg_is_wal_replay_paused()` \
                and `recovery_min_apply_delay`";
            Finding::warn(SUBJECT, text, fix)
        }
        Err(error) => {
            let text = format!("the replica {name} cannot be followed: {error}");
            Finding::warn(SUBJECT, text, "start it, or correct `database.replicas`")
        }
    }
}
