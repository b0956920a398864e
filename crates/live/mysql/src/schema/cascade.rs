//! Finds the tables that InnoDB changes by the actions of foreign keys, which it does not log.
//!
//! ```text
//! tasks.project   → projects.id   ON DELETE CASCADE
//! notes.task      → tasks.id      ON DELETE SET NULL
//! votes.note      → notes.id      ON DELETE CASCADE
//! ```
//!
//! Deleting a project can delete tasks, and so update notes. It leaves `notes.id` alone, and so
//! `votes` too.

use std::collections::BTreeSet;

/// One column of a foreign key.
#[derive(Clone, Debug)]
pub(crate) struct Reference {
    pub(crate) child: String,
    /// Columns are in lower case.
    pub(crate) child_column: String,
    /// `None` for a table that our catalog lacks.
    pub(crate) parent: Option<String>,
    pub(crate) parent_column: String,
    pub(crate) on_delete: Action,
    pub(crate) on_update: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Restrict,
    Cascade,
    SetNull,
    /// The server does not reveal it to our user.
    Unknown,
}

/// What happens to some rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Write<'a> {
    Delete,
    Update { column: &'a str },
}

impl Action {
    pub(super) fn parse(rule: &str) -> Self {
        match rule {
            "RESTRICT" | "NO ACTION" => Self::Restrict,
            "CASCADE" => Self::Cascade,
            "SET NULL" | "SET DEFAULT" => Self::SetNull,
            _ => Self::Unknown,
        }
    }
}

impl Reference {
    /// What `write` to the parent can do to the child.
    fn effects(&self, write: Write<'_>) -> Vec<Write<'_>> {
        let update = Write::Update {
            column: &self.child_column,
        };
        match (write, self.on_delete, self.on_update) {
            (Write::Delete, Action::Cascade, _) => vec![Write::Delete],
            (Write::Delete, Action::SetNull, _) => vec![update],
            (Write::Delete, Action::Unknown, _) => vec![Write::Delete, update],
            (Write::Delete, Action::Restrict, _) | (_, _, Action::Restrict) => Vec::new(),
            (Write::Update { column }, ..) if column == self.parent_column => vec![update],
            (Write::Update { .. }, ..) => Vec::new(),
        }
    }
}

/// The tables that `write` to `parent` can change. `None` stands for the tables that we lack.
pub(crate) fn descendants<'a>(
    references: &'a [Reference],
    parent: Option<&'a str>,
    write: Write<'a>,
) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    let mut pending = vec![(parent, write)];
    while let Some((parent, write)) = pending.pop() {
        for reference in references {
            if reference.parent.as_deref() != parent {
                continue;
            }
            for effect in reference.effects(write) {
                if reached.insert((&*reference.child, effect)) {
                    pending.push((Some(&reference.child), effect));
                }
            }
        }
    }
    reached.into_iter().map(|(table, _)| table).collect()
}

/// The tables that a write to a table outside our catalog can change.
pub(super) fn descendants_of_unknown(references: &[Reference]) -> BTreeSet<&str> {
    let unknown = references.iter().filter(|key| key.parent.is_none());
    let updates = unknown.map(|key| Write::Update {
        column: &key.parent_column,
    });
    let writes = updates.chain([Write::Delete]);
    writes
        .flat_map(|write| descendants(references, None, write))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reference(child: &str, parent: &str, on_delete: Action, on_update: Action) -> Reference {
        let (child, child_column) = child.split_once('.').unwrap();
        let (parent, parent_column) = parent.split_once('.').unwrap();
        Reference {
            child: child.into(),
            child_column: child_column.into(),
            parent: Some(parent.to_owned()).filter(|name| name != "?"),
            parent_column: parent_column.into(),
            on_delete,
            on_update,
        }
    }

    #[test]
    fn actions_reach_as_far_as_they_change_referenced_columns() {
        use Action::{Cascade, Restrict, SetNull};
        let references = [
            reference("tasks.project", "projects.id", Cascade, Cascade),
            reference("tasks.parent", "tasks.id", Cascade, Restrict),
            reference("notes.task", "tasks.id", SetNull, Cascade),
            reference("votes.note", "notes.id", Cascade, Cascade),
            reference("copies.project", "tasks.project", Restrict, SetNull),
            reference("votes.user", "?.id", Restrict, Cascade),
            reference("notes.user", "?.id", Restrict, Restrict),
        ];
        let of = |table, write| Vec::from_iter(descendants(&references, Some(table), write));
        assert_eq!(of("projects", Write::Delete), ["notes", "tasks"]);
        assert_eq!(of("tasks", Write::Delete), ["notes", "tasks"]);
        let update = |column| Write::Update { column };
        assert_eq!(of("projects", update("id")), ["copies", "tasks"]);
        assert!(of("projects", update("name")).is_empty());
        assert_eq!(descendants_of_unknown(&references), ["votes"].into());
    }
}
