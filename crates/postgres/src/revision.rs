//! Notices a migration before a read that follows it is used.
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

use std::collections::BTreeMap;

use database::{Row, Statement};
use tokio::sync::Mutex;

use crate::connection::statement;
use crate::pool::literal;
use crate::text::Fields;

pub(crate) struct Revision {
    /// It must run in a snapshot that is taken after the read, because Postgres runs a statement
    /// with the newest definitions, even if they are not in the statement's snapshot.
    pub(crate) query: Statement,
    /// The last result of `query` at which the schema was found unchanged. The lock makes
    /// concurrent readers share one comparison.
    pub(crate) verified: Mutex<Vec<Row>>,
}

impl Revision {
    /// Covers these relations with their row policies, and the functions among `definitions`.
    pub(crate) fn new(relations: &[Row], definitions: &BTreeMap<String, String>) -> Self {
        // With parameters, Postgres might plan each execution.
        let oids = Vec::from_iter(relations.iter().map(|relation| relation.oid(0).to_string()));
        let oids = format!("'{{{}}}'::oid[]", oids.join(","));
        let mut versions = format!(
            "select xmin from pg_class where oid = any({oids})
            union all select xmin from pg_rewrite where ev_class = any({oids})
            union all select xmin from pg_policy where polrelid = any({oids})"
        );
        if !definitions.is_empty() {
            let names = Vec::from_iter(definitions.keys().map(|name| literal(name))).join(",");
            versions += &format!(
                " union all select xmin from pg_proc
                where oid >= 16384 and lower(proname::text collate \"C\") in ({names})"
            );
        }
        let sql = format!("select count(*), sum(xmin::text::int8) from ({versions}) versions");
        Self {
            query: statement(&sql, &[]),
            verified: Mutex::default(),
        }
    }
}
