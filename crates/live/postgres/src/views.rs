//! Reads the definitions of views without waiting for locks.
//!
//! `pg_get_viewdef` locks a view and the relations that it names. While one of them is locked, the
//! last definition is used, provided that neither the view nor a name in it has changed.

use std::collections::BTreeMap;
use std::sync::Mutex;

use database::{Row, Statement, Value};
use mutex::lock;

use crate::client::connection::statement;
use crate::schema::SELECTED;
use crate::text::Fields;

const VIEWS: &str = "
    select ev_class, case when not is_locked then pg_get_viewdef(ev_class) end,
        concat(r.oid, ' ', r.xmin, names,
            array(select attname from pg_attribute where attrelid = ev_class order by attnum))
    from selected join pg_class c using (oid)
    join pg_rewrite r on ev_class = c.oid and ev_type = '1', lateral (
        select bool_or(refclassid = 'pg_class'::regclass and refobjid = any(array(
                select relation from pg_locks join pg_database d on d.oid = database
                where locktype = 'relation' and mode = 'AccessExclusiveLock'
                    and datname = current_database()))),
            array_agg(concat(pg_describe_object(refclassid, refobjid, refobjsubid), array(
                    select enumlabel from pg_type t
                    join pg_enum e on enumtypid in (t.oid, typelem, typbasetype)
                    where t.oid = refobjid order by e.oid))
                order by refclassid, refobjid, refobjsubid)
        from pg_depend where classid = r.tableoid and objid = r.oid
    ) dependencies (is_locked, names)
    where relkind = 'v'";

/// Lists each view's OID, its definition unless it is locked, and a fingerprint.
pub(crate) fn list(names: Value) -> Statement {
    statement(&format!("{SELECTED} {VIEWS}"), &[names])
}

/// For each view, the last row of [`list`] that had a definition.
#[derive(Default)]
pub(crate) struct Views(Mutex<BTreeMap<u32, Row>>);

impl Views {
    /// Returns the definitions for the rows of [`list`]. One that is unknown is empty. If the rows
    /// are those of all views, it forgets the others.
    pub(crate) fn resolve(&self, rows: &[Row], is_all: bool) -> BTreeMap<u32, String> {
        let mut known = lock(&self.0);
        let mut definitions = BTreeMap::new();
        for row in rows {
            let oid = row.oid(0);
            if !row.text(1).is_empty() {
                known.insert(oid, row.clone());
            }
            let unchanged = known.get(&oid).filter(|last| last.text(2) == row.text(2));
            definitions.insert(oid, unchanged.unwrap_or(row).text(1).to_owned());
        }
        if is_all {
            known.retain(|oid, _| definitions.contains_key(oid));
        }
        definitions
    }
}
