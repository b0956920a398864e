//! The SQL of the triggers that log a table's changes.
//!
//! They use `INSERT … VALUES`. Because the log has a trigger of its own, SQLite would pass the rows
//! of an `INSERT … SELECT` through a temporary table, which it opens for each changed row, even if
//! `WHERE` is false. That would be most of the cost of a bulk update.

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

    pub(crate) fn all(&self) -> Vec<Trigger> {
        let mut triggers = vec![
            self.trigger("insert", "INSERT", "", &self.log("new", "1")),
            self.trigger("delete", "DELETE", "", &self.log("old", "-1")),
            self.trigger("update", "UPDATE", "", &self.log("old", "0")),
        ];
        if let Some(has_new_key) = self.has_new_key() {
            // UPDATE OF would miss an assignment to `rowid`, of which the key can be an alias.
            let condition = format!(" WHEN {has_new_key}");
            triggers.push(self.trigger("key", "UPDATE", &condition, &self.log("new", "0")));
        }
        if !self.conflict_columns.is_empty() {
            // SQLite ignores unknown names in UPDATE OF, so these columns can still be dropped.
            let columns = Vec::from_iter(self.conflict_columns.iter().map(|name| quote(name)));
            let event = format!("UPDATE OF {}", columns.join(", "));
            triggers.push(self.trigger("unique", &event, "", &self.log("new", "NULL")));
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

    /// The statement that logs `row`, which is `old` or `new`.
    fn log(&self, row: &str, delta: &str) -> String {
        let targets = String::from_iter((1..=self.key.len()).map(|at| format!(", k{at}")));
        let source = self.table.name.replace('\'', "''");
        let key = String::from_iter(self.key.iter().map(|column| format!(", {row}.{column}")));
        let values = format!("'{source}', {delta}{key}");
        format!("INSERT INTO _tidings_changes (source, delta{targets}) VALUES ({values})")
    }

    /// The condition that an update has changed the key, if there is one.
    fn has_new_key(&self) -> Option<String> {
        let differs = |column| format!("old.{column} IS NOT new.{column} COLLATE BINARY");
        let terms = Vec::from_iter(self.key.iter().map(differs));
        (!terms.is_empty()).then(|| terms.join(" OR "))
    }
}
