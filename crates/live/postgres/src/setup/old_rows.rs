//! Finds the tables whose updates and deletes are logged without the old row. Alters none.
//!
//! A page counts the orders of shop 1. Before it subscribes, order 7 is updated, and now belongs to
//! shop 2. Only the old row can show that it was not counted, so without it the page refetches.

use std::sync::Arc;

use database::{Error, Row, Table, quote};

use super::script::Script;
use super::third_party::qualified;
use crate::client::connection::statement;
use crate::engine::Postgres;
use crate::text::{self, Fields};

/// The tables with the schemas in `$1` and the names in `$2`, or their partitions, busiest first.
/// With FULL and a generated column, Postgres 18 could refuse the application's updates.
///
/// The last column is true from one write in ten seconds, which affects 3 % of the pages that load
/// in 300 ms. Statistics can be older than the server's start, so that rate can be too high.
const TABLES: &str = "
    with recursive family (oid) as (
        select c.oid from unnest($1::text[], $2::text[]) wanted (schema_name, table_name)
        join pg_namespace n on nspname = schema_name
        join pg_class c on relnamespace = n.oid and relname = table_name
        union select inhrelid from family join pg_inherits on inhparent = family.oid)
    select nspname, relname, writes >= greatest(1000, extract(epoch from now() - since) / 10)
    from family join pg_class c using (oid) join pg_namespace n on n.oid = relnamespace,
        lateral (select pg_stat_get_tuples_updated(c.oid) + pg_stat_get_tuples_deleted(c.oid))
            counted (writes),
        (select coalesce(stats_reset, pg_postmaster_start_time()) from pg_stat_database
            where datname = current_database()) started (since)
    where relkind = 'r' and relpersistence = 'p' and relreplident = 'd'
        and exists (select from pg_index where indrelid = c.oid and indisprimary)
        and not exists (select from pg_attribute
            where attrelid = c.oid and attgenerated <> '' and not attisdropped)
    order by writes desc, 1, 2";

const COMMENT: &str = "\
An optional migration. Without it, a page with a result such as a count is rendered twice
if that table has any update or delete while the page loads. The busiest tables are first.
FULL logs the whole old row, and sends it to your other replication clients too, so leave
out tables with large values, and those that no live page reads.
On Postgres 18, FULL makes updates fail if you later add a VIRTUAL generated column.
Each statement briefly blocks its table. REPLICA IDENTITY DEFAULT undoes it.";

impl Postgres {
    /// A migration that has the old rows of `tables` logged.
    pub async fn old_rows_script(&self, tables: &[Arc<Table>]) -> Result<Script, Error> {
        let found = self.tables_without_old_rows(tables).await?;
        let mut statements = vec!["SET lock_timeout = '2s'".to_owned()];
        statements.extend(found.iter().map(alter));
        statements.push("RESET lock_timeout".to_owned());
        let mut script = Script::default();
        script.section(COMMENT, statements);
        let third_party = self.third_party_tables(tables).await?;
        if !third_party.is_empty() {
            let names = Vec::from_iter(third_party.iter().map(|table| qualified(table)));
            script.note(&format!(
                "Left out, because they seem to belong to your provider or to an extension:\n{}",
                names.join("\n")
            ));
        }
        Ok(script)
    }

    /// Names each of `tables` that is busy enough to need that migration, as `CAUSE; FIX`.
    pub async fn old_rows_warnings(&self, tables: &[Arc<Table>]) -> Result<Vec<String>, Error> {
        let found = self.tables_without_old_rows(tables).await?;
        let warnings = found.iter().filter(|table| table.flag(2)).map(|table| {
            format!(
                "{} is often updated, and Postgres does not log its old rows, so a live page that \
                 counts its rows can be rendered twice; at the cost of more WAL, run: {};",
                quote(table.text(1)),
                alter(table)
            )
        });
        Ok(warnings.collect())
    }

    async fn tables_without_old_rows(&self, tables: &[Arc<Table>]) -> Result<Vec<Row>, Error> {
        let third_party = self.third_party_names().await?;
        let own = tables
            .iter()
            .filter(|table| !third_party.contains(&qualified(table)));
        let schemas = text::array(own.clone().map(|table| &table.schema));
        let names = text::array(own.map(|table| &table.name));
        let query = statement(TABLES, &[schemas, names]);
        let [found] = self.control.read([query]).await?;
        Ok(found)
    }
}

fn alter(table: &Row) -> String {
    let [schema, name] = [0, 1].map(|index| quote(table.text(index)));
    format!("ALTER TABLE {schema}.{name} REPLICA IDENTITY FULL")
}
