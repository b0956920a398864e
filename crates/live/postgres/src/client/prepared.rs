//! The named prepared statements of one connection.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use sha2::{Digest, Sha256};

use crate::text;

/// The statements that are kept from one transaction to the next.
const CAPACITY: usize = 256;

#[derive(Default)]
pub(crate) struct Prepared {
    by_sql: HashMap<Arc<str>, Entry>,
    uses: u64,
}

pub(crate) struct Named {
    pub(crate) name: String,
    /// Known after its first execution. Postgres refuses a later one that would have other types.
    pub(crate) column_types: OnceLock<Vec<u32>>,
}

struct Entry {
    named: Arc<Named>,
    last_use: u64,
}

impl Prepared {
    /// Returns `None` unless `sql` is prepared.
    pub(crate) fn get(&mut self, sql: &str) -> Option<Arc<Named>> {
        let entry = self.by_sql.get_mut(sql)?;
        self.uses += 1;
        entry.last_use = self.uses;
        Some(entry.named.clone())
    }

    /// Names `sql`, unless it must be parsed for each execution.
    pub(crate) fn insert(&mut self, sql: &Arc<str>) -> Option<Arc<Named>> {
        if may_have_clock_literal(sql) {
            return None;
        }
        let hash = text::hex(&Sha256::digest(sql.as_bytes())[..16]);
        let named = Arc::new(Named {
            name: format!("tidings_{hash}"),
            column_types: OnceLock::new(),
        });
        self.by_sql
            .insert(sql.clone(), Entry { named, last_use: 0 });
        self.get(sql)
    }

    pub(crate) fn remove(&mut self, sql: &str) -> Option<Arc<Named>> {
        self.by_sql.remove(sql).map(|entry| entry.named)
    }

    /// If there are too many statements, removes the least recently used and returns it.
    pub(crate) fn evict(&mut self) -> Option<Arc<Named>> {
        if self.by_sql.len() <= CAPACITY {
            return None;
        }
        let (sql, _) = self.by_sql.iter().min_by_key(|(_, entry)| entry.last_use)?;
        self.remove(&sql.clone())
    }
}

/// Postgres evaluates a literal such as `'today'::date` when it parses the statement.
fn may_have_clock_literal(sql: &str) -> bool {
    sql.to_ascii_lowercase()
        .replace("now()", "")
        .split(|letter: char| !letter.is_alphabetic() && letter != '_')
        .any(|word| matches!(word, "now" | "today" | "tomorrow" | "yesterday"))
}
