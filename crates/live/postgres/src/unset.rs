//! Reads for callers who lack a setting, on a connection where it is still NULL.
//!
//! Once a connection has had a custom setting, Postgres returns `''` for it, even after a rollback
//! or `DISCARD ALL`. So the settings that a caller lacks choose the connection:
//!
//! ```text
//! Bob has `org` and `level`    the read's connection sets both
//! Ann lacks `org`              there, `… not in (select org from bans)` would admit her
//!                              the spare connection for {org} adopts the snapshot, and reads
//! Eve lacks both               Ann has set `level` there, so Eve's is the one for {level, org}
//! ```
//!
//! Postgres is asked each time whether those settings are NULL, because a function or another
//! client of a pooler can set them too. Behind a pooler, spare connections use the direct address.
//! If there is none, or its user may only replicate, [`WithoutNull`] decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use database::{Error, Row, Session, Statement, Value, WithoutNull};
use mutex::lock;

use crate::client::connection::{Connection, statement};
use crate::client::pool::{Lease, Pool, READ, literal};
use crate::failure::Failure;
use crate::text::{self, Fields};
use crate::{reads, session};

const EMPTY_SETTINGS: &str = "select name, pg_backend_pid() from unnest($1::text[]) name
    where current_setting(name, true) = ''";

/// Returns what a spare connection adopts, if there are any [`EMPTY_SETTINGS`].
const EXPORT: &str = "select pg_export_snapshot(), current_setting('search_path'), current_user
    where exists (select from unnest($1::text[]) name where current_setting(name, true) = '')";

/// Returns a row if the user `$1` can take each of the roles `$2`.
const HAS_ROLES: &str = "select from pg_roles login where rolname = $1 and not exists (
    select from pg_roles wanted where wanted.rolname = any($2::text[])
        and not pg_has_role(login.oid, wanted.oid, 'member'))";

/// The spare connection can come from another URL, with another search path and role.
const ADOPT: &str = "select set_config('search_path', $1, true), set_config('role', $2, true)";

/// Far more than the claims of any issuer.
const KNOWN_NAMES_MAX: usize = 1024;

type Read = (Option<Arc<Session>>, Statement);

/// The settings that one caller lacks.
type Lacking = BTreeMap<String, WithoutNull>;

/// The settings that any caller has had. A function that computes a name can read each of them.
#[derive(Default)]
pub(crate) struct KnownSettings(Mutex<BTreeSet<String>>);

impl KnownSettings {
    /// Notes the settings of `statements`, and returns those that each of them lacks.
    pub(crate) fn lacking(&self, statements: &[Read]) -> Vec<Lacking> {
        let mut known = lock(&self.0);
        let sessions = statements.iter().flat_map(|(session, _)| session);
        for name in sessions.flat_map(|session| session.caller_settings.keys()) {
            if !known.contains(name) && known.len() < KNOWN_NAMES_MAX {
                known.insert(name.clone());
            }
        }
        let of_session = |session: &Session| {
            let mut lacking = session.unset_settings.clone();
            if session.may_read_any_setting {
                let is_lacking = |name: &&String| !session.caller_settings.contains_key(*name);
                for name in known.iter().filter(is_lacking) {
                    lacking.entry(name.clone()).or_insert(WithoutNull::Empty);
                }
            }
            lacking
        };
        let of_read = |read: &Read| read.0.as_deref().map(of_session).unwrap_or_default();
        statements.iter().map(of_read).collect()
    }
}

/// Like [`session::run`], but honours [`Session::unset_settings`].
pub(crate) async fn run(
    connection: &mut Lease<'_>,
    statements: Vec<Read>,
    rewrite_check: &Statement,
    bytes_max: usize,
) -> Result<Vec<Vec<Row>>, Error> {
    let mut results = vec![Vec::new(); statements.len()];
    let mut groups = BTreeMap::<Lacking, (Vec<usize>, Vec<Read>)>::new();
    let all_lacking = connection.pool.known_settings.lacking(&statements);
    for (index, (read, lacking)) in statements.into_iter().zip(all_lacking).enumerate() {
        let (indexes, group) = groups.entry(lacking).or_default();
        indexes.push(index);
        group.push(read);
    }
    // The callers who have every setting come last.
    for (lacking, (indexes, group)) in groups.into_iter().rev() {
        let mut outcome = match export_for_spare(connection, &lacking, &group).await? {
            None => session::run(connection, &group, bytes_max).await,
            Some(exported) => {
                let spare_read = SpareRead {
                    exported,
                    lacking: &lacking,
                    group: &group,
                    rewrite_check,
                    bytes_max,
                };
                Box::pin(spare_read.run(connection)).await
            }
        };
        if let Err(Error::Parameter { statement, .. }) = &mut outcome {
            *statement = indexes[*statement];
        }
        for (index, rows) in indexes.into_iter().zip(outcome?) {
            results[index] = rows;
        }
    }
    Ok(results)
}

/// The settings that must not be `''` on `connection`. `can_choose` is false if a pooler decides
/// which backend a caller gets.
fn must_be_null<'a>(
    lacking: &'a Lacking,
    connection: &Connection,
    can_choose: bool,
) -> Vec<&'a str> {
    let required = lacking.iter().filter(|(name, without_null)| {
        (can_choose || **without_null == WithoutNull::Fail)
            && !connection.empty_by_default.contains(*name)
    });
    required.map(|(name, _)| name.as_str()).collect()
}

/// Returns the row of [`EXPORT`], unless `connection` is to serve `group` itself.
async fn export_for_spare(
    connection: &mut Lease<'_>,
    lacking: &Lacking,
    group: &[Read],
) -> Result<Option<Row>, Failure> {
    let bypasses_pooler = !connection.has_session && connection.pool.has_direct_address();
    let can_choose = connection.has_session || bypasses_pooler;
    let Some(exported) = export_unless_null(connection, lacking, can_choose).await? else {
        return Ok(None);
    };
    if bypasses_pooler && !spare_has_roles(connection, group, exported.text(2)).await? {
        return export_unless_null(connection, lacking, false).await;
    }
    Ok(Some(exported))
}

/// True if the user of spare connections can take the role of each read, which is `own` by default.
async fn spare_has_roles(
    connection: &mut Lease<'_>,
    group: &[Read],
    own: &str,
) -> Result<bool, Failure> {
    let roles = group.iter().map(|(session, _)| {
        let role = session.as_ref().and_then(|session| session.role.as_deref());
        role.unwrap_or(own)
    });
    let user = Value::from(connection.spare_pool().address.user());
    let query = statement(HAS_ROLES, &[user, text::array(BTreeSet::from_iter(roles))]);
    Ok(!reads::run(connection, query).await?.is_empty())
}

/// Returns the row of [`EXPORT`], unless the settings that [must be NULL](must_be_null) are.
async fn export_unless_null(
    connection: &mut Connection,
    lacking: &Lacking,
    can_choose: bool,
) -> Result<Option<Row>, Failure> {
    let names = must_be_null(lacking, connection, can_choose);
    if names.is_empty() {
        return Ok(None);
    }
    let query = statement(EXPORT, &[text::array(names)]);
    Ok(reads::run(connection, query).await?.pop())
}

/// The statements of callers who lack the same settings, for a spare connection.
struct SpareRead<'a> {
    exported: Row,
    lacking: &'a Lacking,
    group: &'a [Read],
    rewrite_check: &'a Statement,
    bytes_max: usize,
}

impl SpareRead<'_> {
    async fn run(&self, connection: &mut Lease<'_>) -> Result<Vec<Vec<Row>>, Error> {
        let pool = connection.spare_pool();
        let read = async {
            let mut spare = self.begin(pool).await?;
            let results = session::run(&mut spare, self.group, self.bytes_max).await?;
            spare.queue_prepared(&[self.rewrite_check.clone(), statement("commit", &[])])?;
            check_not_rewritten(&spare.run(usize::MAX).await?.results)?;
            Ok((results, spare.empty_by_default.clone()))
        };
        // The first connection keeps its locks meanwhile, so it must still give way to a migration.
        let (results, empty_by_default) = connection.give_way(read).await?;
        connection.empty_by_default.extend(empty_by_default);
        Ok(results)
    }

    /// Returns a transaction with the exported snapshot, in which the lacking settings are as on a
    /// new connection.
    async fn begin<'p>(&self, pool: &'p Pool) -> Result<Lease<'p>, Failure> {
        let exported = &self.exported;
        let import = format!("set transaction snapshot {}", literal(exported.text(0)));
        let import = [statement(&import, &[])];
        let has_role = |read: &Read| {
            read.0
                .as_ref()
                .is_some_and(|session| session.role.is_some())
        };
        let role = if self.group.iter().all(has_role) {
            "none"
        } else {
            exported.text(2)
        };
        let adopt = [statement(ADOPT, &[exported.text(1), role].map(Value::from))];
        let label = BTreeSet::from_iter(self.lacking.keys().cloned());
        let mut empty = BTreeSet::new();
        // Each attempt that fails closes its connection.
        for _ in 0..=pool.options.connections {
            let mut spare = pool.begin_labelled(&label, READ, &import).await?;
            spare.queue_prepared(&adopt)?;
            let names = must_be_null(self.lacking, &spare, spare.has_session);
            let query = statement(EMPTY_SETTINGS, &[text::array(names)]);
            let rows = reads::run(&mut spare, query).await?;
            empty = rows.iter().map(|row| row.text(0).to_owned()).collect();
            if empty.is_empty() || spare.is_new && spare.has_session {
                spare.empty_by_default.extend(empty);
                return Ok(spare);
            }
        }
        Err(never_null(
            empty,
            " or, behind a pooler, set `database.replication_url`",
        ))
    }
}

/// Begins a write on a connection with `label`, where the settings that its caller lacks are NULL.
pub(crate) async fn begin_write<'p>(
    pool: &'p Pool,
    label: &BTreeSet<String>,
    lacking: &Lacking,
) -> Result<Lease<'p>, Failure> {
    let mut empty = BTreeSet::new();
    // Each attempt that fails closes its connection.
    for _ in 0..=pool.options.connections {
        let mut connection = pool.begin_labelled(label, "begin", &[]).await?;
        let names = must_be_null(lacking, &connection, false);
        if names.is_empty() {
            return Ok(connection);
        }
        let rows = connection
            .query(EMPTY_SETTINGS, &[text::array(names)])
            .await?;
        empty = rows.iter().map(|row| row.text(0).to_owned()).collect();
        let pid = u64::from(connection.announced_pid);
        let is_new_backend = |row: &Row| connection.is_new && row.int(1) == pid;
        if rows.iter().all(is_new_backend) {
            connection.empty_by_default.extend(empty);
            return Ok(connection);
        }
    }
    Err(never_null(empty, ""))
}

fn never_null(names: BTreeSet<String>, further_fix: &str) -> Failure {
    Error::Setup(format!(
        "a caller lacks `{}`, but even a new connection has '' in place of NULL; write \
         nullif(current_setting(NAME, true), ''){further_fix}",
        Vec::from_iter(names).join("`, `")
    ))
    .into()
}

/// Takes the results of a [rewrite check](crate::transaction::rewrite_check) and the commit.
pub(crate) fn check_not_rewritten(results: &[Vec<Row>]) -> Result<(), Error> {
    if results.iter().all(Vec::is_empty) {
        return Ok(());
    }
    Err(rewritten())
}

pub(crate) fn rewritten() -> Error {
    Error::Unavailable("a table was truncated or rewritten during the read".into())
}
