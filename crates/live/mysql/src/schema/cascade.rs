//! Finds the rows that InnoDB changes by the actions of foreign keys, which it does not log.
//!
//! ```text
//! tasks.project   → projects.id   ON DELETE CASCADE
//! notes.task      → tasks.id      ON DELETE SET NULL
//! votes.note      → notes.id      ON DELETE CASCADE
//! ```
//!
//! Deleting project 3 deletes the tasks with `project = 3`. Their IDs are unknown, so any note can
//! lose its `task`. That leaves `notes.id` alone, and so `votes` too.

use std::collections::{BTreeMap, BTreeSet};

use database::Value;

/// Some values of a row, by the positions of their columns.
pub(crate) type Values = BTreeMap<usize, Value>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ForeignKey {
    pub(crate) child: String,
    /// `None` if our catalog lacks the table, or one of the key's columns.
    pub(crate) parent: Option<String>,
    pub(crate) columns: Vec<KeyColumn>,
    pub(crate) on_delete: Action,
    pub(crate) on_update: Action,
}

/// The position of a column in the child, and of the one that it refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyColumn {
    pub(crate) child: usize,
    pub(crate) parent: usize,
    /// True if the parent's value can stand for the child's in a comparison.
    pub(crate) is_comparable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
    /// The server does not reveal it to our user.
    Unknown,
}

/// What happens to some rows of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Write {
    /// What is known of them before.
    pub(crate) old: Values,
    /// The changed columns, with [`Value::Unchanged`] for an unknown value. `None` for a delete.
    pub(crate) new: Option<Values>,
}

impl Action {
    pub(super) fn parse(rule: &str) -> Self {
        match rule {
            "RESTRICT" | "NO ACTION" => Self::Restrict,
            "CASCADE" => Self::Cascade,
            "SET NULL" => Self::SetNull,
            "SET DEFAULT" => Self::SetDefault,
            _ => Self::Unknown,
        }
    }
}

impl Write {
    pub(crate) fn any_delete() -> Self {
        Self::default()
    }

    pub(crate) fn any_update(column: usize) -> Self {
        Self {
            old: Values::new(),
            new: Some([(column, Value::Unchanged)].into()),
        }
    }
}

impl ForeignKey {
    /// What `write` to the parent can do to the child.
    fn effects(&self, write: &Write) -> Vec<Write> {
        let mut old = self.child_values(&write.old);
        old.retain(|_, value| *value != Value::Unchanged);
        let copied = write.new.as_ref().map(|new| self.child_values(new));
        let action = match &copied {
            // No row refers to a key that contains NULL.
            _ if old.values().any(|value| *value == Value::Null) => Action::Restrict,
            None => self.on_delete,
            Some(changed) if changed.is_empty() => Action::Restrict,
            Some(_) => self.on_update,
        };
        let set_to = |value: Value| {
            let columns = self.columns.iter();
            Some(Values::from_iter(
                columns.map(|column| (column.child, value.clone())),
            ))
        };
        let outcomes = match action {
            Action::Restrict => Vec::new(),
            Action::Cascade => vec![copied],
            Action::SetNull => vec![set_to(Value::Null)],
            Action::SetDefault => vec![set_to(Value::Unchanged)],
            // Only MariaDB hides actions, and it lacks SET DEFAULT.
            Action::Unknown => vec![copied, set_to(Value::Null)],
        };
        let to_write = |new| Write {
            old: old.clone(),
            new,
        };
        outcomes.into_iter().map(to_write).collect()
    }

    /// Gives the child's columns the `values` of those that they refer to.
    fn child_values(&self, values: &Values) -> Values {
        let copy = |column: &KeyColumn| match values.get(&column.parent)? {
            value if column.is_comparable => Some((column.child, value.clone())),
            _ => Some((column.child, Value::Unchanged)),
        };
        self.columns.iter().filter_map(copy).collect()
    }
}

/// What `write` to `parent` can do, by table. `None` stands for the tables that we lack.
pub(crate) fn effects<'a>(
    keys: &'a [ForeignKey],
    parent: Option<&'a str>,
    write: Write,
) -> BTreeSet<(&'a str, Write)> {
    let mut reached = BTreeSet::new();
    let mut pending = vec![(parent, write)];
    while let Some((parent, write)) = pending.pop() {
        for key in keys.iter().filter(|key| key.parent.as_deref() == parent) {
            for effect in key.effects(&write) {
                if reached.insert((&*key.child, effect.clone())) {
                    pending.push((Some(&key.child), effect));
                }
            }
        }
    }
    reached
}

/// The tables that a write to a table outside our catalog can change.
pub(super) fn descendants_of_unknown(keys: &[ForeignKey]) -> BTreeSet<&str> {
    let unknown = keys.iter().filter(|key| key.parent.is_none());
    let columns = unknown.flat_map(|key| &key.columns);
    let updates = columns.map(|column| Write::any_update(column.parent));
    let writes = updates.chain([Write::any_delete()]);
    let reached = writes.flat_map(|write| effects(keys, None, write));
    reached.map(|(table, _)| table).collect()
}

#[cfg(test)]
mod tests {
    use super::Action::{Cascade, Restrict, SetDefault, SetNull, Unknown};
    use super::*;

    /// `tasks.1.2` has the columns 1 and 2. The values of column 9 are not comparable.
    fn key(child: &str, parent: &str, on_delete: Action, on_update: Action) -> ForeignKey {
        let (child, child_columns) = child.split_once('.').unwrap();
        let (parent, parent_columns) = parent.split_once('.').unwrap();
        let pairs = child_columns.split('.').zip(parent_columns.split('.'));
        let columns = pairs.map(|(child, parent)| KeyColumn {
            child: child.parse().unwrap(),
            parent: parent.parse().unwrap(),
            is_comparable: child != "9",
        });
        ForeignKey {
            child: child.into(),
            parent: Some(parent.to_owned()).filter(|name| name != "?"),
            columns: columns.collect(),
            on_delete,
            on_update,
        }
    }

    /// The effects of deleting the row `(3, 4, NULL)` of `teams`, or of setting its column 0 to 5.
    fn outcome(keys: &[ForeignKey], is_delete: bool) -> Vec<String> {
        let old = [Value::Int(3), Value::Int(4), Value::Null];
        let write = Write {
            old: old.into_iter().enumerate().collect(),
            new: (!is_delete).then(|| [(0, Value::Int(5))].into()),
        };
        let describe = |(table, Write { old, new })| match new {
            Some(new) => format!("{table} {old:?} to {new:?}"),
            None => format!("{table} {old:?}"),
        };
        let reached = effects(keys, Some("teams"), write).into_iter();
        reached.map(describe).collect()
    }

    #[test]
    fn each_action_has_the_old_and_the_new_key() {
        let deleted = "a {1: Int(3)}";
        let copied = "a {1: Int(3)} to {1: Int(5)}";
        let nulled = "a {1: Int(3)} to {1: Null}";
        let reset = "a {1: Int(3)} to {1: Unchanged}";
        for (action, on_delete, on_update) in [
            (Restrict, vec![], vec![]),
            (Cascade, vec![deleted], vec![copied]),
            (SetNull, vec![nulled], vec![nulled]),
            (SetDefault, vec![reset], vec![reset]),
            (Unknown, vec![deleted, nulled], vec![nulled, copied]),
        ] {
            let only_on_delete = [key("a.1", "teams.0", action, Restrict)];
            let only_on_update = [key("a.1", "teams.0", Restrict, action)];
            assert_eq!(outcome(&only_on_delete, true), on_delete);
            assert_eq!(outcome(&only_on_update, false), on_update);
            assert!(outcome(&only_on_delete, false).is_empty());
            assert!(outcome(&only_on_update, true).is_empty());
        }
    }

    #[test]
    fn a_value_is_known_as_far_as_the_keys_repeat_it() {
        let keys = [
            key("a.1", "teams.0", Cascade, Cascade),
            key("b.1.2", "a.1.0", Cascade, Cascade),
            key("b.1.3", "b.1.0", SetNull, Restrict),
            key("c.1", "a.0", Cascade, Cascade),
            key("c.2", "c.0", Cascade, Cascade),
            key("d.9", "teams.0", Cascade, Cascade),
            key("never.1.2", "teams.0.2", Cascade, Cascade),
        ];
        let after_delete = [
            "a {1: Int(3)}",
            "b {1: Int(3)}",
            "b {1: Int(3)} to {1: Null, 3: Null}",
            "c {}",
            "d {}",
        ];
        assert_eq!(outcome(&keys, true), after_delete);
        let after_update = [
            "a {1: Int(3)} to {1: Int(5)}",
            "b {1: Int(3)} to {1: Int(5)}",
            "d {} to {9: Unchanged}",
        ];
        assert_eq!(outcome(&keys, false), after_update);
    }

    #[test]
    fn an_unknown_parent_reaches_as_far_as_referenced_columns_change() {
        let keys = [
            key("a.1", "?.0", Restrict, Cascade),
            key("b.1", "?.0", Restrict, Restrict),
            key("c.1", "a.1", Restrict, SetNull),
            key("d.1", "a.0", Cascade, Cascade),
        ];
        assert_eq!(descendants_of_unknown(&keys), ["a", "c"].into());
    }
}
