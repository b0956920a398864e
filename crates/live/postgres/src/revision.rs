//! Notices a migration, or an altered publication or role, before a read that follows it is used.
//!
//! Postgres does not stream DDL, and the monitor polls only twice a second. Comparing the schema
//! after each read would cost more than the read, so a reader fetches a *revision* instead: a sum
//! over the row versions of the definitions in use. The schema is compared only when that changes.
//!
//! ```text
//! revision 7 2931   the schema equals the baseline, so this revision is remembered
//! revision 7 2931   nothing to do
//! TRUNCATE tasks    rewrites a row of pg_class
//! revision 7 2940   the schema still equals the baseline, so this revision is remembered
//! CREATE OR REPLACE VIEW open_tasks …
//! revision 7 2958   the schema differs: the read is discarded, and the stream restarts
//! ```
//!
//! The catalogs change only when a transaction completes. Until one does, a reader does not even
//! need the revision: it is enough that a new snapshot equals that of the last check.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use database::{Row, Statement, Value, Visibility};
use mutex::lock;

use crate::client::connection::statement;
use crate::client::pool::literal;
use crate::delivered::XidSnapshot;
use crate::reader::Malformed;
use crate::schema::{ANCESTORS_COLUMN, has_roles};
use crate::text::Fields;

/// The rows that decide what is published, apart from the entries of single tables.
const PUBLICATION: &str = "select xmin, 0 from pg_publication where pubname = 'tidings'
    union all select xmin, 0 from pg_publication_namespace";

/// What decides another role's access, apart from the tables. Only a superuser can read the row
/// versions of roles, so a hash of their attributes takes the place of a version.
const ROLES: &str = "select (hashtext(concat(oid, rolname, rolsuper, rolbypassrls, rolinherit))
        & 2147483647)::text::xid, 0 from pg_roles
    union all select xmin, 0 from pg_auth_members
    union all select xmin, 0 from pg_database where datname = current_database()
    union all select xmin, 0 from pg_namespace where nspname !~ '^pg_'";

pub(crate) struct Revision {
    /// It must run in a snapshot that is taken after the read, because Postgres runs a statement
    /// with the newest definitions, even if they are not in the statement's snapshot.
    pub(crate) query: Statement,
    /// The last versions at which the schema was found unchanged. The lock makes concurrent
    /// readers share one comparison.
    pub(crate) verified: tokio::sync::Mutex<Vec<Value>>,
    /// The last result of `query` that had those.
    last_check: Mutex<Option<Check>>,
}

/// A result of [`Revision::query`].
#[derive(Clone)]
pub(crate) struct Check {
    pub(crate) snapshot: Visibility,
    /// The number and the sum of the row versions.
    pub(crate) versions: Vec<Value>,
    /// The sum of the relations' file numbers, which a TRUNCATE or a rewrite changes.
    pub(crate) files: Value,
}

impl Check {
    pub(crate) fn parse(rows: &[Row]) -> Result<Self, Malformed> {
        let row = rows.first().ok_or(Malformed)?;
        let [_, files, versions @ ..] = &row[..] else {
            return Err(Malformed);
        };
        let snapshot = XidSnapshot::parse(row.text(0)).ok_or(Malformed)?;
        Ok(Self {
            snapshot: snapshot.visibility(),
            versions: versions.to_vec(),
            files: files.clone(),
        })
    }
}

impl Revision {
    /// Covers these relations with their ancestors, row policies and entries in the publication,
    /// and the functions and roles among `definitions`.
    pub(crate) fn new(relations: &[Row], definitions: &BTreeMap<String, String>) -> Self {
        let oid = |relation: &Row| relation.oid(0);
        let ancestors = relations
            .iter()
            .flat_map(|relation| relation.numbers(ANCESTORS_COLUMN));
        let all = oid_array(relations.iter().map(oid).chain(ancestors));
        let views = relations.iter().filter(|relation| relation.text(4) == "v");
        let views = oid_array(views.map(oid));
        // The subqueries make Postgres use its indexes, where it would scan a small catalog.
        let mut versions = format!(
            "select xmin, relfilenode::int8 from unnest({all}) id,
                lateral (select xmin, relfilenode from pg_class where oid = id offset 0) relation
            union all select (select xmin from pg_rewrite where ev_class = id and ev_type = '1'), 0
                from unnest({views}) id
            union all select xmin, 0 from pg_policy where polrelid = any({all})
            union all select xmin, 0 from pg_publication_rel where prrelid = any({all})
            union all {PUBLICATION}"
        );
        if !definitions.is_empty() {
            let names = Vec::from_iter(definitions.keys().map(|name| literal(name))).join(",");
            versions += &format!(
                " union all select xmin, 0 from pg_proc
                where oid >= 16384 and lower(proname::text collate \"C\") in ({names})"
            );
        }
        if has_roles(definitions) {
            versions += &format!(" union all {ROLES}");
        }
        let sql = format!(
            "select pg_current_snapshot(), sum(file), count(xid), sum(xid::text::int8)
            from ({versions}) versions (xid, file)"
        );
        Self {
            query: statement(&sql, &[]),
            verified: tokio::sync::Mutex::default(),
            last_check: Mutex::default(),
        }
    }

    /// The check that has found the schema unchanged in exactly this snapshot, if there is one.
    pub(crate) fn check_in(&self, snapshot: &Visibility) -> Option<Check> {
        let check = lock(&self.last_check).clone();
        check.filter(|check| check.snapshot == *snapshot)
    }

    /// Takes a check that has found the schema unchanged.
    pub(crate) fn remember(&self, check: Check) {
        *lock(&self.last_check) = Some(check);
    }
}

/// A literal, because Postgres might plan each execution of a statement with a parameter.
fn oid_array(oids: impl Iterator<Item = u32>) -> String {
    let oids = Vec::from_iter(BTreeSet::from_iter(oids).iter().map(u32::to_string));
    format!("'{{{}}}'::oid[]", oids.join(","))
}
