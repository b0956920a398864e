//! The SQL of the triggers that log a table's changes.
//!
//! There are two forms, which write the same entries. Releases up to `448cdbb` install
//! `INSERT … SELECT`. Because the log has a trigger of its own, SQLite passes the rows of such a
//! statement through a temporary table, which it opens for each changed row, even if `WHERE` is
//! false. That is most of the cost of a bulk update. `INSERT … VALUES` needs none.

use std::collections::BTreeSet;

use database::{Table, quote};

/// The name and the definition of a trigger.
type Trigger = (String, String);

pub(crate) struct Triggers<'a> {
    table: &'a Table,
    conflict_columns: &'a BTreeSet<String>,
    /// The quoted columns of the primary key.
    key: Vec<String>,
}

impl<'a> Triggers<'a> {
    pub(crate) fn new(table: &'a Table, conflict_columns: &'a BTreeSet<String>) -> Self {
        let key = table.key.iter().map(|at| quote(&table.columns[*at].name));
        Self {
            table,
            conflict_columns,
            key: key.collect(),
        }
    }

    /// The form that we install.
    pub(crate) fn with_values(&self) -> Vec<Trigger> {
        let log = |row: &str, delta: &str| {
            format!("{} VALUES ({})", self.insert(), self.entry(row, delta))
        };
        let mut triggers = self.common(log);
        triggers.push(self.trigger("update", "UPDATE", "", &log("old", "0")));
        if let Some(has_new_key) = self.has_new_key() {
            // UPDATE OF would miss an assignment to `rowid`, of which the key can be an alias.
            let condition = format!(" WHEN {has_new_key}");
            triggers.push(self.trigger("key", "UPDATE", &condition, &log("new", "0")));
        }
        triggers
    }

    /// The form of earlier releases.
    pub(crate) fn with_select(&self) -> Vec<Trigger> {
        let log =
            |row: &str, delta: &str| format!("{} SELECT {}", self.insert(), self.entry(row, delta));
        let mut update = log("old", "0");
        if let Some(has_new_key) = self.has_new_key() {
            update = format!("{update}; {} WHERE {has_new_key}", log("new", "0"));
        }
        let mut triggers = self.common(log);
        triggers.push(self.trigger("update", "UPDATE", "", &update));
        triggers
    }

    /// The triggers in which the forms differ only by `log`.
    fn common(&self, log: impl Fn(&str, &str) -> String) -> Vec<Trigger> {
        let mut triggers = vec![
            self.trigger("insert", "INSERT", "", &log("new", "1")),
            self.trigger("delete", "DELETE", "", &log("old", "-1")),
        ];
        if !self.conflict_columns.is_empty() {
            // SQLite ignores unknown names in UPDATE OF, so these columns can still be dropped.
            let columns = Vec::from_iter(self.conflict_columns.iter().map(|name| quote(name)));
            let event = format!("UPDATE OF {}", columns.join(", "));
            triggers.push(self.trigger("unique", &event, "", &log("new", "NULL")));
        }
        triggers
    }

    fn trigger(&self, kind: &str, event: &str, condition: &str, body: &str) -> Trigger {
        let name = format!("_tidings_{kind}_{}", self.table.name);
        let definition = format!(
            "CREATE TRIGGER {} AFTER {event} ON {}{condition} BEGIN {body}; END",
            quote(&name),
            quote(&self.table.name)
        );
        (name, definition)
    }

    fn insert(&self) -> String {
        let targets = Vec::from_iter((1..=self.key.len()).map(|at| format!(", k{at}")));
        format!(
            "INSERT INTO _tidings_changes (source, delta{})",
            targets.concat()
        )
    }

    /// The values of the log's entry for `row`, which is `old` or `new`.
    fn entry(&self, row: &str, delta: &str) -> String {
        let source = self.table.name.replace('\'', "''");
        let key = Vec::from_iter(self.key.iter().map(|column| format!(", {row}.{column}")));
        format!("'{source}', {delta}{}", key.concat())
    }

    /// The condition that an update has changed the key, if there is one.
    fn has_new_key(&self) -> Option<String> {
        let differs = |column| format!("old.{column} IS NOT new.{column} COLLATE BINARY");
        let terms = Vec::from_iter(self.key.iter().map(differs));
        (!terms.is_empty()).then(|| terms.join(" OR "))
    }
}
