//! Finds a Postgres setting of the application that would change a statement's rows, and that our
//! reads cannot adopt.
//!
//! With `bytea_output = escape`, `select data::text from files` is refused. `select data from
//! files` is not, because the driver decodes both forms alike. The test goes by words in the SQL
//! and by the types in its tables, so it also refuses some statements that are not affected.

use database::COMPARED_SETTINGS;
use matcher::Query;
use sql::Settings;

/// The parts of SQL that can convert a value to text.
const CONVERSIONS: [&str; 10] = [
    "::",
    "||",
    "cast",
    "concat",
    "format",
    "json",
    "quote_",
    "text",
    "to_string",
    "xml",
];

/// The name of such a setting, with the application's value and ours. `sql` is the author's text.
pub(super) fn find_conflict<'a>(
    stated: &'a Settings,
    query: &'a Query,
    sql: &str,
) -> Option<(&'static str, &'a str, &'a str)> {
    COMPARED_SETTINGS.into_iter().find_map(|name| {
        let value = stated.get(name)?.as_deref()?;
        let own = query.catalog.session.settings.get(name)?.as_str();
        (value != own && can_affect(name, value, query, sql)).then_some((name, value, own))
    })
}

fn can_affect(name: &str, value: &str, query: &Query, sql: &str) -> bool {
    let sql = sql.to_lowercase();
    let names = &query.plan.audit.names;
    let tables = query.catalog.tables.iter();
    let used = Vec::from_iter(tables.filter(|table| names.contains(&table.name.to_lowercase())));
    let has_view = used.iter().any(|table| table.view.is_some());
    let converts = has_view || CONVERSIONS.iter().any(|word| sql.contains(word));
    let has_type = |words: &[&str]| {
        let columns = used.iter().flat_map(|table| &table.columns);
        let types = columns.map(|column| column.type_name.as_str());
        let mut texts = types.chain([sql.as_str()]);
        texts.any(|text| words.iter().any(|word| text.contains(word)))
    };
    // The difference of two timestamps is an interval.
    let has_interval = || has_type(&["interval", "time", "now(", "age("]);
    match name {
        "bytea_output" => converts && has_type(&["bytea", "decode", "convert_to", "sha"]),
        // Reads adopt its other part, the order of day and month.
        "datestyle" => !value.starts_with("ISO"),
        // Each positive value prints the shortest exact form.
        "extra_float_digits" => {
            let is_exact = value.parse::<i8>().is_ok_and(|digits| digits > 0);
            !is_exact && converts && has_type(&["float", "double", "real"])
        }
        // Only `sql_standard` also parses intervals differently.
        "intervalstyle" => (converts || value == "sql_standard") && has_interval(),
        "lc_monetary" => has_type(&["money", "to_char", "to_number"]),
        _ => true,
    }
}
