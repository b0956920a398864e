//! Adds and removes the publication's tables, without delaying a migration.
//!
//! Either needs `SHARE UPDATE EXCLUSIVE` on the table. A statement that waits for that lock has a
//! snapshot, for which `CREATE INDEX CONCURRENTLY` waits in turn. So we look for locks first:
//!
//! ```text
//! migration   CREATE INDEX CONCURRENTLY ON orders ────────────┤
//! a page           reads `orders` and `notes`
//! Tidings          publishes `notes`, and polls `orders` ───────── publishes `orders`
//! ```
//!
//! Each table has a transaction of its own, so we never hold one's lock while we ask for another's.

use std::time::Duration;

use database::{Error, Row, Statement, Value};
use tokio::time::{Instant, sleep};

use super::delegate;
use crate::client::connection::statement;
use crate::client::pool::{Lease, Pool};
use crate::failure::Failure;
use crate::monitor::describe_blocker;
use crate::schema::HAS_IDENTITY;
use crate::text::Fields;

/// The locks, held or awaited, that keep us from changing the entry of the table `c`.
pub(super) const CONFLICTS: &str = "
    select pid from pg_locks where relation = c.oid
        and database = (select oid from pg_database where datname = current_database())
        and mode not in ('AccessShareLock', 'RowShareLock', 'RowExclusiveLock', 'SIReadLock')";

/// For a lock that is taken just after we have looked. Zero would mean no limit.
pub(crate) const NO_WAIT: &str = "set local lock_timeout = '5ms'";

/// True while a dump is being restored, which fails if one of its objects already exists.
pub(crate) const IS_RESTORING: &str = "exists (select from pg_stat_activity
    where datname = current_database() and application_name = 'pg_restore')";

/// A migration is visible a moment before it releases its locks, so a removal is tried again.
const REMOVAL_RETRY_MAX: Duration = Duration::from_millis(500);
const REMOVAL_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The result of one attempt.
pub(crate) enum Attempt {
    Done,
    /// Nothing has changed. It describes what must end first.
    Deferred(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Add,
    Remove,
}

/// A table, just before its entry is changed.
struct Status {
    name: String,
    is_entry: bool,
    is_restoring: bool,
    owns_publication: bool,
    owns_table: bool,
    can_delegate: bool,
    lock_holder: Option<String>,
    is_held_by_autovacuum: bool,
}

impl Status {
    async fn load(connection: &mut Lease<'_>, oid: u32) -> Result<Option<Self>, Failure> {
        let can_delegate = delegate::IS_USABLE;
        let sql = format!(
            "select holder.pid, holder.is_autovacuum is not null, holder.is_autovacuum,
                c.oid::regclass::text,
                exists (select from pg_publication_rel where prpubid = p.oid and prrelid = c.oid),
                {IS_RESTORING}, pg_has_role(pubowner, 'usage'), pg_has_role(relowner, 'usage'),
                {can_delegate}
            from pg_class c join pg_publication p on pubname = 'tidings'
            left join lateral (
                select pid, a.pid is not null and usesysid is null as is_autovacuum
                from ({CONFLICTS}) conflict left join pg_stat_activity a using (pid)
                order by is_autovacuum limit 1) holder on true
            where c.oid = $1"
        );
        let rows = connection.query(&sql, &[Value::Int(oid.into())]).await?;
        Ok(rows.first().map(|row| Self {
            lock_holder: row.flag(1).then(|| describe_blocker(row)),
            is_held_by_autovacuum: row.flag(2),
            name: row.text(3).to_owned(),
            is_entry: row.flag(4),
            is_restoring: row.flag(5),
            owns_publication: row.flag(6),
            owns_table: row.flag(7),
            can_delegate: row.flag(8),
        }))
    }

    /// What must end first.
    fn obstacle(&self, action: Action) -> Option<String> {
        match action {
            Action::Add if self.is_restoring => Some("pg_restore".to_owned()),
            // Postgres refuses the statement before it asks for the lock.
            _ if !self.owns_publication && !self.can_delegate => None,
            // The application's updates may be failing, and autovacuum yields only to a waiter.
            Action::Remove if self.is_held_by_autovacuum => None,
            _ => self.lock_holder.clone(),
        }
    }

    fn statement(&self, action: Action) -> Statement {
        let (verb, is_permitted) = match action {
            Action::Add => ("ADD", self.owns_publication && self.owns_table),
            Action::Remove => ("DROP", self.owns_publication),
        };
        if self.can_delegate && !is_permitted {
            return delegate::call(&self.name, action == Action::Add);
        }
        statement(&alter(verb, &self.name), &[])
    }
}

/// The statement that applies `verb`, which is `ADD` or `DROP`, to the quoted name `table`.
pub(crate) fn alter(verb: &str, table: &str) -> String {
    format!("ALTER PUBLICATION tidings {verb} TABLE ONLY {table}")
}

/// Selects the OID and name of each entry that meets `condition`, and makes updates fail.
pub(super) fn without_identity(condition: &str) -> String {
    format!(
        "with recursive published (entry, oid) as (
        select prrelid, prrelid from pg_publication_rel
        where prpubid = (select oid from pg_publication where pubname = 'tidings') and {condition}
        union all
        select entry, inhrelid from published join pg_inherits on inhparent = published.oid
        join pg_class c on c.oid = inhrelid and relispartition)
    select distinct entry, entry::regclass::text
    from published join pg_class c using (oid) where relkind = 'r' and not {HAS_IDENTITY}"
    )
}

/// Lists the entries that make the application's updates fail.
pub(crate) fn harmful() -> Statement {
    statement(&without_identity("true"), &[])
}

/// Publishes a table. Fails with [`Error::SchemaChanged`] if it is no longer fit for that.
pub(crate) async fn add(pool: &Pool, oid: u32) -> Result<Attempt, Error> {
    attempt(pool, oid, Action::Add).await
}

/// Removes the entry with the quoted name `table`.
pub(crate) async fn remove_named(pool: &Pool, table: &str) -> Result<(), Error> {
    let rows = pool
        .query("select $1::text::regclass::oid", &[table.into()])
        .await?;
    match attempt(pool, rows.concat().oid(0), Action::Remove).await? {
        Attempt::Done => Ok(()),
        Attempt::Deferred(obstacle) => Err(Error::Unavailable(format!(
            "{table} is locked by {obstacle}; try again when that has ended"
        ))),
    }
}

/// Removes the entries that we could add again, unless another slot than `own_slot` needs them.
/// Those of locked tables stay.
pub(crate) async fn remove_all(pool: &Pool, own_slot: &str) -> Result<(), Error> {
    let can_delegate = delegate::IS_USABLE;
    let sql = format!(
        "select c.oid from pg_publication p join pg_publication_rel on prpubid = p.oid
        join pg_class c on c.oid = prrelid
        where pubname = 'tidings'
            and (pg_has_role(pubowner, 'usage') and pg_has_role(relowner, 'usage')
                or {can_delegate})
            and not exists (select from pg_replication_slots
                where database = current_database() and slot_name ~ '^tidings_'
                    and slot_name <> $1)"
    );
    for entry in pool.query(&sql, &[own_slot.into()]).await? {
        match attempt(pool, entry.oid(0), Action::Remove).await {
            Ok(_) | Err(Error::SchemaChanged) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Takes the rows of [`harmful`]. Returns false if a lock has kept one of them published.
pub(crate) async fn remove_harmful(pool: &Pool, mut entries: Vec<Row>) -> Result<bool, Error> {
    let deadline = Instant::now() + REMOVAL_RETRY_MAX;
    loop {
        let mut are_removed = true;
        for entry in &entries {
            are_removed &= try_to_remove(pool, entry).await?;
        }
        if are_removed || Instant::now() >= deadline {
            return Ok(are_removed);
        }
        sleep(REMOVAL_RETRY_INTERVAL).await;
        // The holder of the lock may have added a key.
        [entries] = pool.read([harmful()]).await?;
    }
}

async fn try_to_remove(pool: &Pool, entry: &Row) -> Result<bool, Error> {
    let sql = alter("DROP", entry.text(1));
    match attempt(pool, entry.oid(0), Action::Remove).await {
        Ok(Attempt::Done) => {
            tracing::warn!(sql, "unpublishing a table that lost its replica identity");
            Ok(true)
        }
        Ok(Attempt::Deferred(_)) | Err(Error::SchemaChanged) => Ok(false),
        Err(error) => Err(Error::Setup(format!(
            "a published table lost its replica identity, so its updates fail, and Tidings cannot \
             unpublish it ({error}); run: {sql};"
        ))),
    }
}

async fn attempt(pool: &Pool, oid: u32, action: Action) -> Result<Attempt, Error> {
    let mut connection = pool.begin_ddl().await?;
    match change(&mut connection, oid, action).await {
        Ok(outcome) => {
            connection.query("commit", &[]).await?;
            Ok(outcome)
        }
        Err(failure) if failure.is_lock_timeout() => {
            Ok(Attempt::Deferred("another session".to_owned()))
        }
        // The table has just been dropped, renamed, or made unfit for a publication.
        Err(failure) if matches!(&*failure.code, "42P01" | "22023") => Err(Error::SchemaChanged),
        Err(failure) => Err(failure.into()),
    }
}

async fn change(connection: &mut Lease<'_>, oid: u32, action: Action) -> Result<Attempt, Failure> {
    let status = match (Status::load(connection, oid).await?, action) {
        (None, Action::Add) => return Err(Error::SchemaChanged.into()),
        (Some(status), Action::Add) if !status.is_entry => status,
        (Some(status), Action::Remove) if status.is_entry => status,
        _ => return Ok(Attempt::Done),
    };
    if let Some(obstacle) = status.obstacle(action) {
        return Ok(Attempt::Deferred(obstacle));
    }
    if !status.is_held_by_autovacuum {
        connection.queue(&[statement(NO_WAIT, &[])])?;
    }
    if action == Action::Remove {
        // Waiting for a standby that is down would keep our locks after we have stopped.
        connection.queue(&[statement("set local synchronous_commit = local", &[])])?;
    }
    // A migration may have dropped the key since we read the catalog. Our lock now excludes that.
    let check = without_identity("prrelid = $1::text::regclass");
    let check = statement(&check, &[status.name.as_str().into()]);
    connection.queue(&[status.statement(action), check])?;
    if !connection.run(usize::MAX).await?.pop().is_empty() {
        connection.rollback().await?;
        return Err(Error::SchemaChanged.into());
    }
    Ok(Attempt::Done)
}
