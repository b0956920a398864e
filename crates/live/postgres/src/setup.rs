//! Checks the server's settings, and installs and removes our objects.

mod needs;
mod old_rows;
mod ownership;
mod script;
mod third_party;

use database::{CaptureMode, Error};

use self::ownership::Ownership;
pub use self::script::Script;
use crate::client::connection::{Connection, statement};
use crate::client::pool::{Lease, Pool, READ};
use crate::engine::Postgres;
use crate::publication::entries::{self, Attempt, IS_RESTORING, NO_WAIT};
use crate::publication::{Coverage, Fingerprint, Step, generated, trigger};
use crate::text::Fields;
use crate::{cluster, receipts};

/// `$1` matches the names of the slots that the caller can continue, which therefore do not count.
const SERVER: &str = "
    with own as (select * from pg_replication_slots
        where slot_name ~ $1 and database = current_database())
    select current_setting('server_version_num')::int < 150000, pg_is_in_recovery(),
        current_setting('wal_level') <> 'logical',
        current_setting('synchronous_standby_names') like '%*%',
        current_setting('max_replication_slots')::int,
        (select count(*) from pg_replication_slots) - (select count(*) from own),
        current_setting('max_wal_senders')::int, (select count(*) from pg_stat_replication
            where pid not in (select active_pid from own where temporary and active))";

pub(crate) const STANDBY: &str = "the server is a standby; set `database.url` to the primary";

/// The problems that the first columns of [`SERVER`] stand for.
const PROBLEMS: [&str; 4] = [
    "live queries need Postgres 15 or later; upgrade the server",
    STANDBY,
    "`wal_level` is not `logical`; set `database.capture = \"poll\"` to do without, or restart \
     Postgres after: ALTER SYSTEM SET wal_level = logical;",
    "`synchronous_standby_names` contains `*`, so Postgres would count Tidings as a synchronous \
     standby; list the standbys by name",
];

/// The statement that fixes each of the [`PROBLEMS`], if one does.
const STATEMENTS: [Option<&str>; 4] = [
    None,
    None,
    Some("ALTER SYSTEM SET wal_level = logical"),
    None,
];

/// How many of the [`PROBLEMS`] prevent polling too.
const POLLING_PROBLEMS: usize = 2;

/// A temporary slot disappears with its session.
const DROP_SLOTS: &str = "
    select slot_name, pg_terminate_backend(active_pid, 5000) from pg_replication_slots
    where database = current_database() and temporary and slot_name ~ '^tidings_[0-9a-f]{16}$'";

const INSTALLED: &str = "
    select 1, 'publication tidings' from pg_publication where pubname = 'tidings'
    union select 2, 'table _tidings.receipts_v1'
        where to_regclass('_tidings.receipts_v1') is not null
    union select 3, 'function _tidings.set_published_v1'
        where to_regproc('_tidings.set_published_v1') is not null
    union select 4, 'schema _tidings' from pg_namespace where nspname = '_tidings' order by 1";

/// A setting of the server that prevents replication.
struct ServerFault {
    /// The cause and the fix.
    message: String,
    /// What fixes it at the next restart.
    statement: Option<String>,
}

/// Lists the settings that prevent replication. A cluster's slot, and those whose names start with
/// `own_slot`, do not count towards the limits.
pub(crate) async fn server_problems(
    pool: &Pool,
    own_slot: Option<&str>,
) -> Result<Vec<String>, Error> {
    let faults = server_faults(pool, own_slot).await?;
    Ok(faults.into_iter().map(|fault| fault.message).collect())
}

async fn server_faults(pool: &Pool, own_slot: Option<&str>) -> Result<Vec<ServerFault>, Error> {
    let own = own_slot.map_or_else(String::new, |name| format!("|{name}"));
    let pattern = format!("^(tidings_cluster_{own})");
    let [row] = pool
        .read([statement(SERVER, &[pattern.as_str().into()])])
        .await?;
    let row = row.concat();
    let found = PROBLEMS.iter().enumerate().filter(|it| row.flag(it.0));
    let is_polled = pool.options.capture == CaptureMode::Poll;
    let found = found.filter(|(index, _)| !is_polled || *index < POLLING_PROBLEMS);
    let mut problems = Vec::from_iter(found.map(|(index, message)| ServerFault {
        message: (*message).to_owned(),
        statement: STATEMENTS[index].map(str::to_owned),
    }));
    let limits = [
        (
            4,
            "max_replication_slots",
            "drop a slot that `select slot_name from pg_replication_slots where not active` lists",
        ),
        (
            6,
            "max_wal_senders",
            "end a session that `pg_stat_replication` lists",
        ),
    ];
    for (index, setting, free_one) in limits {
        let (limit, used) = (row.int(index), row.int(index + 1));
        if used >= limit && !is_polled {
            let sql = format!("ALTER SYSTEM SET {setting} = {}", limit + 4);
            problems.push(ServerFault {
                message: format!(
                    "`{setting}` ({limit}) is exhausted; {free_one} if nothing needs it, or run \
                     `{sql};` and restart Postgres"
                ),
                statement: Some(sql),
            });
        }
    }
    Ok(problems)
}

/// Reports an application whose role has a time zone with other offsets than the one that we have
/// adopted, in winter or in summer. Either of them could be meant.
pub(crate) async fn time_zone_problem(pool: &Pool) -> Result<Option<String>, Error> {
    if pool.address.time_zone.is_configured() {
        return Ok(None);
    }
    let application = ownership::APPLICATION;
    let sql = format!(
        "select rolname, own.name, current_setting('TimeZone') from ({application}) app, lateral (
            select split_part(setting, '=', 2) from pg_db_role_setting, unnest(setconfig) setting
            where setrole = app.oid and setting ilike 'timezone=%' and setdatabase
                in (0, (select oid from pg_database where datname = current_database()))
            order by setdatabase desc limit 1) own (name)
        where rolname <> current_user and exists (
            select from unnest(array[now(), now() + interval '6 months']) instant
            where instant at time zone own.name <> instant::timestamp)"
    );
    let [rows] = pool.read([statement(&sql, &[])]).await?;
    Ok(rows.first().map(|row| {
        let [role, its_zone, our_zone] = [0, 1, 2].map(|index| row.text(index));
        format!(
            "the role {role}, which owns the tables, has the time zone {its_zone}, but that of \
             Tidings has {our_zone}; set `database.time_zone = \"{its_zone}\"`, or whichever zone \
             the application's connections use"
        )
    }))
}

/// Fails as [`install`] would, but changes nothing.
pub(crate) async fn check(
    pool: &Pool,
    coverage: &Coverage,
    needs_receipts: bool,
) -> Result<(), Error> {
    if pool.options.capture == CaptureMode::Poll && !needs_receipts {
        return Ok(());
    }
    let mut connection = pool.begin(READ).await?;
    let steps = match pool.options.capture {
        CaptureMode::Stream => steps(&mut connection, coverage, needs_receipts).await?,
        CaptureMode::Poll => receipts::steps(&mut connection).await?,
    };
    let outcome = check_privileges(&mut connection, &steps).await;
    connection.rollback().await?;
    outcome
}

/// What [`install`] has achieved.
pub(crate) struct Installed {
    pub(crate) publication: Fingerprint,
    /// Why one of the tables is not published yet.
    pub(crate) delay: Option<String>,
}

/// Installs what is missing, but does not publish a table that another session has locked.
pub(crate) async fn install(
    pool: &Pool,
    coverage: &Coverage,
    needs_receipts: bool,
) -> Result<Installed, Error> {
    let mut delay = None;
    if pool.options.capture == CaptureMode::Poll {
        if needs_receipts {
            install_receipts(pool).await?;
        }
        let publication = pool.read(coverage.fingerprint()).await?;
        return Ok(Installed { publication, delay });
    }
    let mut connection = pool.begin_ddl().await?;
    let steps = steps(&mut connection, coverage, needs_receipts).await?;
    create_objects(pool, connection, &steps).await?;
    for Step { sql, entry, .. } in &steps {
        let Some(oid) = entry else { continue };
        let attempt = entries::add(pool, *oid).await;
        if let Attempt::Deferred(obstacle) = attempt.map_err(|error| explain(error, sql))? {
            delay = Some(format!("`{sql}` must wait for {obstacle}"));
        }
    }
    let mut connection = pool.begin(READ).await?;
    let (remaining, publication) = coverage.steps(&mut connection).await?;
    connection.rollback().await?;
    if remaining
        .iter()
        .any(|step| step.entry.is_none() || delay.is_none())
    {
        return Err(Error::SchemaChanged);
    }
    Ok(Installed { publication, delay })
}

pub(crate) async fn install_receipts(pool: &Pool) -> Result<(), Error> {
    let mut connection = pool.begin_ddl().await?;
    let steps = receipts::steps(&mut connection).await?;
    create_objects(pool, connection, &steps).await
}

/// Runs the steps that lock none of the application's tables, and commits.
async fn create_objects(
    pool: &Pool,
    mut connection: Lease<'_>,
    steps: &[Step],
) -> Result<(), Error> {
    check_privileges(&mut connection, steps).await?;
    let own = Vec::from_iter(steps.iter().filter(|step| step.entry.is_none()));
    if own.is_empty() {
        return Ok(connection.rollback().await?);
    }
    let sql = format!("select {IS_RESTORING}");
    if connection.query(&sql, &[]).await?.concat().flag(0) {
        let message = "pg_restore is running; Tidings creates its objects when that has ended";
        return Err(Error::Unavailable(message.into()));
    }
    for step in own {
        apply(&mut connection, &step.sql).await?;
    }
    connection.query("commit", &[]).await?;
    drop(connection);
    adjust_objects(pool).await
}

/// Makes our objects harmless to dumps and generated columns, as far as the role may. They work
/// without this, so a refusal is no error: `tidings doctor` reports what remains.
pub(crate) async fn adjust_objects(pool: &Pool) -> Result<(), Error> {
    let [omitted] = pool.read([statement(generated::OMITTED, &[])]).await?;
    let may_publish = omitted.iter().any(|row| row.flag(0));
    let mut statements = Vec::from_iter(may_publish.then(|| generated::PUBLISH.to_owned()));
    statements.extend(
        ownership(pool)
            .await?
            .iter()
            .flat_map(Ownership::own_statements),
    );
    for sql in statements {
        let mut connection = pool.begin_ddl().await?;
        connection.queue(&[NO_WAIT, &sql, "commit"].map(|sql| statement(sql, &[])))?;
        if let Err(failure) = connection.run(usize::MAX).await {
            tracing::info!(sql, error = %failure.error, "skipping an optional statement");
        }
    }
    Ok(())
}

async fn ownership(pool: &Pool) -> Result<Option<Ownership>, Error> {
    let mut connection = pool.begin(READ).await?;
    let ownership = Ownership::load(&mut connection).await?;
    connection.rollback().await?;
    Ok(ownership)
}

impl Postgres {
    /// How our objects would hinder the application's dumps, restores and migrations, each as
    /// `CAUSE; FIX`.
    pub async fn maintenance_warnings(&self) -> Result<Vec<String>, Error> {
        let ownership = ownership(&self.control).await?;
        let mut warnings = Vec::from_iter(ownership.as_ref().and_then(Ownership::warning));
        if self.control.options.capture == CaptureMode::Stream {
            warnings.extend(generated::warning(&self.control).await?);
        }
        Ok(warnings)
    }
}

async fn steps(
    connection: &mut Connection,
    coverage: &Coverage,
    needs_receipts: bool,
) -> Result<Vec<Step>, Error> {
    let (mut steps, _) = coverage.steps(connection).await?;
    if needs_receipts {
        steps.extend(receipts::steps(connection).await?);
    }
    Ok(steps)
}

async fn check_privileges(connection: &mut Connection, steps: &[Step]) -> Result<(), Error> {
    if steps.iter().all(|it| it.is_permitted) {
        return Ok(());
    }
    let mut statements = Vec::from_iter(steps.iter().map(|step| step.sql.clone()));
    // A transfer of existing objects needs more than these statements, which the script has.
    let ownership = Ownership::load(connection).await?;
    if let Some(ownership) = ownership.filter(|ownership| ownership.foreign().is_empty()) {
        statements.extend(ownership.transfers(&statements.concat()));
    }
    let script: String = statements.iter().map(|sql| format!(" {sql};")).collect();
    Err(Error::Setup(format!(
        "the Postgres role lacks CREATE on the database, or does not own the publication and its \
         tables; as an administrator, run:{script}"
    )))
}

async fn apply(connection: &mut Connection, sql: &str) -> Result<(), Error> {
    let outcome = connection.query(sql, &[]).await;
    outcome
        .map(drop)
        .map_err(|failure| explain(failure.error, sql))
}

fn explain(error: Error, sql: &str) -> Error {
    match error {
        Error::SchemaChanged => error,
        Error::Setup(error) => Error::Setup(format!("{error}; as an administrator, run: {sql};")),
        error => Error::Unavailable(format!("{sql} failed: {error}")),
    }
}

pub(crate) async fn uninstall(pool: &Pool) -> Result<Vec<String>, Error> {
    let mut connection = pool.begin_ddl().await?;
    let objects = connection.query(INSTALLED, &[]).await?;
    let mut removed = Vec::from_iter(objects.iter().map(|it| it.text(1).to_owned()));
    for object in &removed {
        apply(&mut connection, &format!("drop {object}")).await?;
    }
    let has_trigger = format!("select {}", trigger::EXISTS);
    if connection.query(&has_trigger, &[]).await?.concat().flag(0) {
        apply(&mut connection, trigger::REMOVE).await?;
        removed.push("event trigger _tidings_unpublish_v1".to_owned());
    }
    let slots = connection.query(DROP_SLOTS, &[]).await?;
    removed.extend(
        slots
            .iter()
            .map(|it| format!("replication slot {}", it.text(0))),
    );
    connection.query("commit", &[]).await?;
    drop(connection);
    for slot in cluster::slots(pool).await? {
        cluster::drop_slot(pool, &slot.name).await?;
        removed.push(format!("replication slot {}", slot.name));
    }
    Ok(removed)
}
