//! Names the session that keeps reads from a table.

use database::Error;

use crate::client::pool::Pool;
use crate::text::Fields;

/// Only an exclusive lock blocks reads, but it does so while it is still waiting too. The culprit
/// is then the session that it waits for. Published tables come first.
const HOLDER: &str = "select l.relation::regclass::text, holder.pid, a.usename::text,
        a.application_name, l.granted
    from pg_locks l
    join pg_class c on c.oid = l.relation
    cross join lateral (select coalesce(
        case when l.granted then l.pid else (pg_blocking_pids(l.pid))[1] end, 0) as pid) holder
    left join pg_stat_activity a on a.pid = holder.pid
    where l.locktype = 'relation' and l.mode = 'AccessExclusiveLock'
        and l.database = (select oid from pg_database where datname = current_database())
        and c.relkind in ('r', 'p', 'v') and c.relpersistence <> 't'
    order by c.oid in (select prrelid from pg_publication_rel) desc, l.granted desc,
        l.waitstart, c.oid
    limit 1";

pub(crate) async fn holder(pool: &Pool) -> Result<Option<String>, Error> {
    let rows = pool.query(HOLDER, &[]).await?;
    Ok(rows.first().map(|row| {
        let table = row.text(0);
        let cause = if row.flag(4) {
            "is locked by"
        } else {
            "cannot be read, because an exclusive lock is waiting for"
        };
        match row.int(1) {
            0 => format!(
                "the table `{table}` {cause} a prepared transaction; end it, see pg_prepared_xacts"
            ),
            pid => format!(
                "the table `{table}` {cause} the Postgres process {pid} (role {:?}, application \
                 {:?}); end its transaction, or roll it back with \
                 `select pg_terminate_backend({pid})`",
                row.text(2),
                row.text(3)
            ),
        }
    }))
}
