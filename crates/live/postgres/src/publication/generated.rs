//! Generated columns. Postgres 18 rejects the updates of a published table whose replica identity
//! has one that is not published. Stored ones can be published, and virtual ones cannot.

use database::{Error, Row};

use crate::client::connection::statement;
use crate::client::pool::Pool;
use crate::text::Fields;

/// The statement that creates the publication in this version of Postgres.
pub(crate) const CREATE: &str = "concat('CREATE PUBLICATION tidings',
    case when current_setting('server_version_num')::int >= 180000
        then ' WITH (publish_generated_columns = stored)' end)";

/// A row if the publication needs [`PUBLISH`], which is true if we may run that.
pub(crate) const OMITTED: &str = "select pg_has_role(pubowner, 'usage') from pg_publication p
    where pubname = 'tidings' and to_jsonb(p) ->> 'pubgencols' = 'n'";

pub(crate) const PUBLISH: &str =
    "ALTER PUBLICATION tidings SET (publish_generated_columns = stored)";

/// Includes unpublished tables, because the next page view can publish one.
const FULL_IDENTITIES: &str = "select oid::regclass::text from pg_class
    where relkind = 'r' and relpersistence = 'p' and relreplident = 'f'
        and current_setting('server_version_num')::int >= 180000
        and (has_any_column_privilege(oid, 'select')
            or has_any_column_privilege(pg_partition_root(oid), 'select'))
    order by 1";

/// How many tables a warning names.
const NAMES_MAX: usize = 10;

/// Warns of the tables to which a migration cannot simply add a generated column.
pub(crate) async fn warning(pool: &Pool) -> Result<Option<String>, Error> {
    let queries = [OMITTED, FULL_IDENTITIES].map(|sql| statement(sql, &[]));
    let [omitted, tables] = pool.read(queries).await?;
    let (kind, fix) = if omitted.is_empty() {
        let fix = "use a stored column, or prepare that migration as \
            docs/operations/migrations.md#postgres shows";
        ("virtual generated", fix.to_owned())
    } else {
        (
            "generated",
            format!("to allow stored ones, run: {PUBLISH};"),
        )
    };
    Ok((!tables.is_empty()).then(|| {
        format!(
            "a {kind} column would make the updates of a published table with REPLICA IDENTITY \
             FULL fail: {}; {fix}",
            list(&tables)
        )
    }))
}

fn list(tables: &[Row]) -> String {
    let names = Vec::from_iter(tables.iter().take(NAMES_MAX).map(|table| table.text(0)));
    match tables.len() - names.len() {
        0 => names.join(", "),
        rest => format!("{} and {rest} more", names.join(", ")),
    }
}
