//! Finds the tables of a hosting provider or an extension, which only their owner can publish.
//!
//! ```text
//! table                   owner                 whose
//! public.notes            app                   the application's
//! auth.users              supabase_auth_admin   a third party's
//! public.spatial_ref_sys  rdsadmin              a third party's, as a part of PostGIS
//! ```
//!
//! The catalog does not say who will run a script. A table that is wrongly taken for a third
//! party's therefore still gets its statements, which are skipped if they are refused.

use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Error, Table, quote};

use super::ownership::APPLICATION;
use crate::client::connection::statement;
use crate::engine::Postgres;
use crate::text::Fields;

/// The application's roles are ours, the database's owner, and the owners of the tables on the
/// search path. A superuser counts only for what it owns itself, unless it is one of the first two.
const TABLES: &str = "
    with tables as (
        select nspname, relname, relowner, exists (select from pg_depend where objid = c.oid
            and classid = 'pg_class'::regclass and deptype = 'e') as is_extension
        from pg_class c join pg_namespace n on n.oid = relnamespace where relkind in ('r', 'p'))
    select nspname, relname from tables, pg_database
    where datname = current_database() and nspname !~ '^(pg_|information_schema$)'
        and not pg_has_role(relowner, 'usage') and not pg_has_role(datdba, relowner, 'usage')
        and (is_extension or relowner not in (
            select relowner from tables
            where nspname = any(current_schemas(false)) and not is_extension
            union select oid from (APPLICATION) application))";

impl Postgres {
    /// Those of `tables` that belong to a provider or an extension rather than the application.
    pub async fn third_party_tables(
        &self,
        tables: &[Arc<Table>],
    ) -> Result<Vec<Arc<Table>>, Error> {
        let names = self.third_party_names().await?;
        let found = tables
            .iter()
            .filter(|table| names.contains(&qualified(table)));
        Ok(found.cloned().collect())
    }

    /// The quoted and qualified names of all such tables.
    pub(super) async fn third_party_names(&self) -> Result<BTreeSet<String>, Error> {
        let sql = TABLES.replace("APPLICATION", APPLICATION);
        let [rows] = self.control.read([statement(&sql, &[])]).await?;
        let names = rows
            .iter()
            .map(|row| [0, 1].map(|index| quote(row.text(index))).join("."));
        Ok(names.collect())
    }
}

pub(super) fn qualified(table: &Table) -> String {
    format!("{}.{}", quote(&table.schema), quote(&table.name))
}
