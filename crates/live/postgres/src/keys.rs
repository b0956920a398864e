//! Reads the unique indexes and the foreign keys of a table.

use database::{Error, Keys, Row, Table, Value};

use crate::client::connection::statement;
use crate::client::pool::Pool;
use crate::text::Fields;

/// The columns of each unique index, with NULL for an expression.
const UNIQUE_INDEXES: &str = "
    select indexrelid, attname
    from pg_index cross join unnest(indkey::int2[]) with ordinality part (number, place)
    left join pg_attribute on attrelid = indrelid and attnum = number
    where indrelid = to_regclass($1) and indisunique and place <= indnkeyatts
    order by indexrelid, place";

/// See [`Keys::parents`].
const PARENTS: &str = "
    select attname, nspname, relname
    from pg_constraint join pg_attribute on attrelid = conrelid and conkey = array[attnum]
    join pg_class c on c.oid = confrelid join pg_namespace n on n.oid = relnamespace
    where conrelid = to_regclass($1) and contype = 'f'";

pub(crate) async fn read(pool: &Pool, table: &Table) -> Result<Keys, Error> {
    let name = [Value::from(table.sql_name().as_str())];
    let queries = [UNIQUE_INDEXES, PARENTS].map(|sql| statement(sql, &name));
    let [columns, parents] = pool.read(queries).await?;
    let indexes = columns.chunk_by(|left, right| left.text(0) == right.text(0));
    let unique = indexes.filter_map(|index| index.iter().map(|row| row.optional_text(1)).collect());
    let parent = |row: &Row| {
        let [column, schema, name] = [0, 1, 2].map(|index| row.text(index).to_owned());
        (column, (schema, name))
    };
    Ok(Keys {
        unique: unique.collect(),
        parents: parents.iter().map(parent).collect(),
    })
}
