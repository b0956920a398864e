//! The gate of a posted statement: a second statement, which grants access while it has a row.

use database::Dialect;

use crate::text::Text;

/// A statement that has one row while `sql` has any. It has none of their columns, so it changes
/// only when the permission does.
pub fn gate_sql(sql: &str, dialect: Dialect) -> Result<String, String> {
    if always_has_row(&Text::statement(sql, dialect)?) {
        let fix = "select the rows that grant access, without `count` or `exists` around them";
        return Err(format!(
            "it always has a row, so it would never close; {fix}"
        ));
    }
    let sql = sql.trim_end().trim_end_matches(';');
    Ok(format!("SELECT 1 AS granted WHERE EXISTS ({sql}\n)"))
}

/// Recognises the usual ways to ask for a yes or no, which a gate would always take for a yes.
fn always_has_row(text: &Text) -> bool {
    let find = |keyword| text.level(0).find(|index| text.is_keyword(*index, keyword));
    let (Some(select), Some(from)) = (find("select"), find("from")) else {
        return find("select").is_some() && find("where").is_none();
    };
    let list_has = |pattern: &str| (select + 1..from).any(|index| text.is(index, pattern));
    list_has("avg|bool_and|bool_or|count|max|min|sum (")
        && !list_has("select|over")
        && find("group|having").is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_that_always_has_a_row_is_refused() {
        for (sql, is_accepted) in [
            ("select * from members where id = $1;", true),
            ("select 1 where exists (select 1 from members)", true),
            ("select count(*) from members having count(*) > 1", true),
            ("select count(*) from members group by team", true),
            ("select (select count(*) from teams) from members", true),
            ("select count from members", true),
            ("select count(*) from members where id = $1", false),
            ("SELECT cast(COUNT(id) AS int) FROM members", false),
            ("select exists (select 1 from members where id = 1)", false),
        ] {
            assert_eq!(
                gate_sql(sql, Dialect::Postgres).is_ok(),
                is_accepted,
                "{sql}"
            );
        }
    }
}
