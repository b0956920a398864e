//! Lists what a refetch may write, so that its recorder can stop anything else.
//!
//! Many recorders start before their framework has found the route. With
//! `allow_writes = ["visits in /articles/*"]`:
//!
//! ```text
//! view 1      its PUT names `/articles/:id`    the route is remembered, since it has an entry
//! refetch 2   replaces recording 1             may write `visits`
//!             the server restarts
//! refetch 3   replaces recording 2             is stopped, and its PUT names the route
//! refetch 4   replaces recording 3             may write `visits`
//! ```
//!
//! The ID of a refetch says for which route its list was made. So page 3 stays `live`, and tries
//! again. If refetch 4 were stopped too, its page would be `notify`.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Mutex};

use database::Catalog;
use mutex::lock;
use rows::config::{RecordingsConfig, SESSION};

use crate::id::RecordingId;
use crate::policy::unquote;
use crate::statements::{self, Resolver};

/// Beyond this, the oldest are forgotten, and their refetches can take a second attempt.
const RECORDINGS_MAX: usize = 50_000;

const ANY: &str = "*";

/// A schema, a table and a column in lower case, where `*` matches any.
pub(crate) type Entry = [String; 3];

/// The routes of recent recordings, by their [keys](RecordingId::key).
#[derive(Debug, Default)]
pub(crate) struct KnownRoutes {
    by_key: HashMap<u64, Arc<[String]>>,
    /// Oldest first.
    order: VecDeque<u64>,
}

impl KnownRoutes {
    pub(crate) fn add(&mut self, key: u64, routes: Vec<String>) {
        if self.by_key.insert(key, routes.into()).is_none() {
            self.order.push_back(key);
        }
        if self.order.len() > RECORDINGS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_key.remove(&oldest);
        }
    }

    /// Gives the recording `key` the routes of the `refetch` that would have replaced it.
    pub(crate) fn inherit(&mut self, key: u64, refetch: u64) {
        if let Some(routes) = self.by_key.get(&refetch) {
            self.add(key, routes.to_vec());
        }
    }
}

/// Returns what the refetch `id` may write, and notes in the ID for which route that is.
pub(crate) fn for_refetch(
    resolver: &Resolver,
    known: &Mutex<KnownRoutes>,
    config: &RecordingsConfig,
    id: &mut RecordingId,
    name: Option<&str>,
    replaced: Option<RecordingId>,
) -> Vec<Entry> {
    let known = |old: RecordingId| {
        let routes = lock(known);
        routes.by_key.get(&old.key()).cloned()
    };
    let named = || name.map(str::to_owned).into_iter().collect();
    let routes: Arc<[String]> = replaced.and_then(known).unwrap_or_else(named);
    let tables = statements::known_tables(resolver);
    // Without the catalog, the list is incomplete for any route.
    let listed_for = routes.first().filter(|_| tables.is_some());
    id.route.set_long(listed_for.map(String::as_str));

    let (catalog, sessions) = tables.unzip();
    let names = Vec::from_iter(routes.iter().map(String::as_str));
    let patterns = config.allowed_writes(&names).into_iter();
    let listed = patterns.flat_map(|pattern| entries(pattern, catalog.as_deref()));
    let sessions = sessions.into_iter().flatten();
    let sessions = sessions.map(|table| entry([&table.schema, &table.name, ANY]));
    Vec::from_iter(BTreeSet::from_iter(listed.chain(sessions)))
}

/// The entries that allow the same as `pattern` of `allow_writes`.
fn entries(pattern: &str, catalog: Option<&Catalog>) -> Vec<Entry> {
    let parts = Vec::from_iter(pattern.splitn(3, '.').map(unquote));
    let readings = match parts[..] {
        [SESSION, ..] => Vec::new(),
        [table] => vec![[ANY, table, ANY]],
        [schema, ANY] => vec![[schema, ANY, ANY]],
        [first, second] => vec![[first, second, ANY], [ANY, first, second]],
        [schema, table, column] if column != ANY => vec![[schema, table, column]],
        _ => Vec::new(),
    };
    let mut entries = Vec::new();
    for [schema, name, column] in readings {
        if name != ANY || schema == ANY {
            entries.push(entry([schema, name, column]));
            continue;
        }
        // For a recorder, a table without a schema is in any, so `app.*` would allow every table.
        let tables = catalog.into_iter().flat_map(|catalog| &catalog.tables);
        let own = tables.filter(|table| table.schema.eq_ignore_ascii_case(schema));
        entries.extend(own.map(|table| entry([schema, &table.name, column])));
    }
    entries
}

fn entry(names: [&str; 3]) -> Entry {
    names.map(str::to_lowercase)
}
