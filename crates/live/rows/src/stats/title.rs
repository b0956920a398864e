//! How a posted statement is shown to an operator, since its name is a hash.
//!
//! | `name` in its requests | Title |
//! |---|---|
//! | none | `query on notes, tasks` |
//! | `board` | `board` |
//! | `board`, and `/teams/:id` from another route | `board, /teams/:id` |
//! | `team 1` to `team 900` | `team 1, team 2, team 3, …` |

use std::sync::Arc;

/// Several routes can post one statement, and a careless caller can put IDs in its names.
const NAMES_MAX: usize = 3;

/// One line of the console's list.
const EXCERPT_LEN: usize = 120;

/// The first names that backends have given a statement, and one more that stands for the rest.
#[derive(Debug, Default)]
pub(super) struct Names(Vec<Box<str>>);

impl Names {
    /// Returns the new title, if `name` changes it.
    pub(super) fn add(&mut self, name: &str) -> Option<Arc<str>> {
        if self.0.len() > NAMES_MAX || self.0.iter().any(|known| **known == *name) {
            return None;
        }
        let is_full = self.0.len() == NAMES_MAX;
        self.0.push(if is_full { "…" } else { name }.into());
        Some(self.0.join(", ").into())
    }
}

/// The title of a statement that has no name.
pub(super) fn by_tables(tables: impl Iterator<Item = String>) -> Arc<str> {
    let mut tables = Vec::from_iter(tables);
    tables.sort_unstable();
    tables.dedup();
    if tables.is_empty() {
        return "query without tables".into();
    }
    format!("query on {}", tables.join(", ")).into()
}

/// The end of a statement. An ORM's statements on one table all start with the same columns.
pub(super) fn excerpt(sql: &str) -> String {
    match sql.char_indices().nth_back(EXCERPT_LEN) {
        Some((start, letter)) => format!("…{}", &sql[start + letter.len_utf8()..]),
        None => sql.to_owned(),
    }
}
