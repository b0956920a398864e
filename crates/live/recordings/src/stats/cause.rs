//! The cause of a signal, by which the statistics of a route are grouped.

use database::Table;
use matcher::{Reason, Signal, Trigger};
use rows::stats::old_values_sql;
use rows::stats::table_name;
use serde::{Serialize, Serializer};

use super::metrics::trigger_label;

/// A write that changes more columns is counted for its table alone.
pub(super) const COLUMNS_MAX: usize = 10;

/// Why a page was signalled.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Cause {
    #[serde(rename = "cause", serialize_with = "serialize_trigger")]
    pub(super) trigger: Trigger,
    /// True if a write during the request has touched a result, but no read has found a change.
    pub(super) is_needless: bool,
    /// As `recordings.ignore` names it.
    pub(super) table: Option<String>,
    /// Empty if rows were added or removed, or if the columns are unknown.
    pub(super) columns: Vec<String>,
    /// The name of the statement, if that is the cause rather than the write.
    #[serde(skip)]
    pub(super) query: Option<String>,
    /// The SQL that would give the table's changes their old values.
    #[serde(skip)]
    pub(super) old_values_sql: Option<String>,
}

impl Cause {
    pub(super) fn of(signal: &Signal) -> Self {
        let table = signal.table().map(|table| &**table);
        let query = signal.query.as_deref();
        let names_columns = signal.columns.len() <= COLUMNS_MAX;
        let columns = signal.columns.iter().filter(|_| names_columns);
        let columns = columns.filter_map(|index| Some(table?.columns.get(*index)?.name.clone()));
        let is_needless =
            (signal.trigger, signal.reason) == (Trigger::WriteDuringRequest, Reason::Unsure);
        let names_statement = is_needless
            || matches!(
                signal.trigger,
                Trigger::CoarseWrite | Trigger::Clock | Trigger::Failure
            );
        let needs_old_values = is_needless || signal.trigger == Trigger::NoOldValues;
        let source = query.zip(table).filter(|_| needs_old_values);
        Self {
            trigger: signal.trigger,
            is_needless,
            table: table.map(name_in_configuration),
            columns: columns.collect(),
            query: query
                .filter(|_| names_statement)
                .map(|query| query.name.clone()),
            old_values_sql: source
                .and_then(|(query, table)| old_values_sql(table, query.catalog.dialect)),
        }
    }
}

/// A qualified name is parsed as SQL, and so can need quotes.
fn name_in_configuration(table: &Table) -> String {
    let is_plain = |name: &str| name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'_'));
    if table.is_visible || is_plain(&table.schema) && is_plain(&table.name) {
        table_name(table)
    } else {
        table.sql_name()
    }
}

fn serialize_trigger<S: Serializer>(trigger: &Trigger, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(trigger_label(*trigger))
}
