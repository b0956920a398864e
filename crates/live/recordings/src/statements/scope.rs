//! Which relations are followed, for one catalog and one configuration.
//!
//! It also remembers what the database has refused. A migration or a reload replaces the scope, and
//! so forgets that. Entries expire too, because the stream does not notice every `GRANT`.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use database::{Catalog, Dialect, Table, TableId};
use mutex::lock;
use rows::config::RecordingsConfig;
use rows::tables;
use sql::{Advice, Ignored, Outline, RelationName};

use super::effects::RuleCache;

/// How long a statement that could not be planned goes by its tables.
const STATEMENT_RETRY: Duration = Duration::from_secs(60);

/// How long a table that cannot be followed is not examined again.
const TABLE_RETRY: Duration = Duration::from_secs(10);

/// Beyond this many, the refusals are forgotten, and found again.
const REFUSALS_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct Scope {
    pub(super) catalog: Arc<Catalog>,
    pub(super) rules: RuleCache,
    config: RecordingsConfig,
    allowed: BTreeSet<TableId>,
    ignored: Ignored,
    /// By name in lower case.
    ids: HashMap<String, Vec<TableId>>,
    views: HashMap<TableId, Outline>,
    /// Each with the time at which it expires.
    refusals: Mutex<HashMap<Subject, (Instant, Advice)>>,
    /// The tables that the database did not let us capture at the last attempt, which are polled.
    unpublished: Mutex<HashMap<TableId, (Instant, Advice)>>,
}

/// What the database has refused.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Subject {
    /// To plan the statement with this name.
    Statement(String),
    /// A table is missing or unusable for this cause, even in a catalog that was just read.
    Cause(String),
}

/// The relations that a statement names, and those behind its views.
#[derive(Debug, Default)]
pub(super) struct Relations {
    pub(super) ids: BTreeSet<TableId>,
    /// A name that is not in the catalog.
    pub(super) unknown: Option<String>,
    /// A function of the application that may read further tables.
    pub(super) function: Option<String>,
}

impl Relations {
    pub(super) fn unknown_advice(&self) -> Option<Advice> {
        Some(Advice::new(
            format!(
                "the database of Tidings has no table `{}`",
                self.unknown.as_ref()?
            ),
            "check the name and the search path; a temporary table cannot be followed",
        ))
    }
}

impl Scope {
    pub(super) fn new(catalog: Arc<Catalog>, config: &RecordingsConfig) -> Self {
        let mut ids = HashMap::<_, Vec<_>>::new();
        let mut views = HashMap::new();
        for (id, table) in catalog.tables.iter().enumerate() {
            if !table.is_placeholder() {
                ids.entry(table.name.to_ascii_lowercase())
                    .or_default()
                    .push(id);
            }
            if table.view.is_some() {
                views.insert(id, Outline::of_view(table, catalog.dialect));
            }
        }
        Self {
            allowed: tables::allowed(&config.tables, &catalog),
            ignored: tables::ignored(&config.ignore, &catalog),
            config: config.clone(),
            catalog,
            ids,
            views,
            rules: RuleCache::default(),
            refusals: Mutex::default(),
            unpublished: Mutex::default(),
        }
    }

    pub(super) fn is_for(&self, catalog: &Arc<Catalog>, config: &RecordingsConfig) -> bool {
        Arc::ptr_eq(&self.catalog, catalog) && self.config == *config
    }

    /// Resolves the `names` of a statement that has `calls`.
    pub(super) fn find<'a>(
        &self,
        names: &BTreeSet<RelationName>,
        calls: impl IntoIterator<Item = &'a String>,
        search_path: &[String],
    ) -> Relations {
        let mut relations = Relations::default();
        self.add_calls(calls, &mut relations);
        self.add_names(names, search_path, &mut relations);
        relations
    }

    /// Resolves one of a recording's `tables`, which can be written as in `recordings.tables`.
    pub(super) fn named(&self, name: &str, search_path: &[String]) -> Relations {
        let exact = self.id(None, name, search_path);
        let ids = exact.map_or_else(
            || tables::allowed(&[name.to_owned()], &self.catalog),
            |id| [id].into(),
        );
        let mut relations = Relations {
            unknown: ids.is_empty().then(|| name.to_owned()),
            ..Relations::default()
        };
        for id in ids
            .into_iter()
            .filter(|id| !self.catalog.tables[*id].is_placeholder())
        {
            self.add(id, &mut relations);
        }
        relations
    }

    /// The tables among `relations`, without views.
    pub(super) fn tables(&self, relations: &Relations) -> Vec<TableId> {
        let ids = relations.ids.iter().copied();
        ids.filter(|id| !self.views.contains_key(id)).collect()
    }

    pub(super) fn is_ignored(&self, id: TableId) -> bool {
        self.ignored.tables.contains(&id)
    }

    pub(super) fn is_column_ignored(&self, id: TableId, column: usize) -> bool {
        self.ignored.columns.contains(&(id, column))
    }

    pub(super) fn is_session(&self, id: TableId) -> bool {
        self.ignored.is_session(id)
    }

    pub(super) fn session_tables(&self) -> Vec<Arc<Table>> {
        let ids = self.ignored.session_tables();
        ids.map(|id| self.catalog.tables[id].clone()).collect()
    }

    /// True for a view, or a table whose changes count and can be streamed or polled.
    pub(super) fn is_followed(&self, id: TableId) -> bool {
        self.views.contains_key(&id) || !self.is_ignored(id) && self.obstacle(id).is_none()
    }

    /// Why the table `id` can be neither streamed nor polled.
    pub(super) fn obstacle(&self, id: TableId) -> Option<Advice> {
        let table = &self.catalog.tables[id];
        if !self.allowed.contains(&id) {
            return Some(Advice::of_unlisted(&table.name));
        }
        let problem = table.problem.as_deref().filter(|_| !table.can_be_polled);
        problem.map(Advice::of_problem)
    }

    /// True if a later catalog could let more of `relations` be followed.
    pub(super) fn is_obstructed(&self, relations: &Relations) -> bool {
        let is_wanted = |id: &TableId| self.allowed.contains(id) && !self.is_ignored(*id);
        let mut wanted = self.tables(relations).into_iter().filter(is_wanted);
        relations.unknown.is_some() || wanted.any(|id| self.obstacle(id).is_some())
    }

    /// Why the database did not let us capture the table `id`.
    pub(super) fn publication_refusal(&self, id: TableId) -> Option<Advice> {
        let unpublished = lock(&self.unpublished);
        unpublished.get(&id).map(|(_, advice)| advice.clone())
    }

    /// True if the stream is to be asked for the changes of the relation `id`.
    pub(super) fn should_capture(&self, id: TableId) -> bool {
        let table = &self.catalog.tables[id];
        let unpublished = lock(&self.unpublished);
        let retry_at = unpublished.get(&id).map(|(retry_at, _)| *retry_at);
        table.view.is_none()
            && table.problem.is_none()
            && retry_at.is_none_or(|retry_at| retry_at <= Instant::now())
    }

    pub(super) fn note_unpublished(&self, id: TableId, advice: Advice) {
        lock(&self.unpublished).insert(id, (Instant::now() + TABLE_RETRY, advice));
    }

    pub(super) fn note_captured(&self, ids: &BTreeSet<TableId>) {
        lock(&self.unpublished).retain(|id, _| !ids.contains(id));
    }

    /// True if a lock hid the definition of one of the views when the catalog was read.
    pub(super) fn has_locked_view(&self, relations: &Relations) -> bool {
        let mut views = relations
            .ids
            .iter()
            .map(|id| &self.catalog.tables[*id].view);
        views.any(|view| view.as_deref() == Some(""))
    }

    /// True if a newer catalog may resolve a problem with `reads`, but only once in a while.
    /// The stream notices only the changes to what it covers.
    pub(super) fn may_be_outdated(&self, reads: &[Relations]) -> bool {
        let mut is_due = false;
        for relations in reads {
            let tables = self.tables(relations).into_iter();
            let wanted = tables.filter(|id| self.allowed.contains(id) && !self.is_ignored(*id));
            let obstacles = wanted.filter_map(|id| self.obstacle(id));
            for advice in obstacles.chain(relations.unknown_advice()) {
                let subject = Subject::Cause(advice.cause.clone());
                if self.refusal(&subject).is_none() {
                    self.refuse(subject, advice);
                    is_due = true;
                }
            }
            is_due |= self.has_locked_view(relations);
        }
        is_due
    }

    pub(super) fn refusal(&self, subject: &Subject) -> Option<Advice> {
        let refusals = lock(&self.refusals);
        let (expiry, advice) = refusals.get(subject)?;
        (Instant::now() < *expiry).then(|| advice.clone())
    }

    pub(super) fn refuse(&self, subject: Subject, advice: Advice) {
        let lifetime = match subject {
            Subject::Statement(_) => STATEMENT_RETRY,
            Subject::Cause(_) => TABLE_RETRY,
        };
        let mut refusals = lock(&self.refusals);
        if refusals.len() >= REFUSALS_MAX {
            refusals.clear();
        }
        refusals.insert(subject, (Instant::now() + lifetime, advice));
    }

    fn add_names(
        &self,
        names: &BTreeSet<RelationName>,
        search_path: &[String],
        relations: &mut Relations,
    ) {
        for name in names {
            match self.id(name.schema.as_deref(), &name.name, search_path) {
                Some(id) => self.add(id, relations),
                None if name.is_doubtful || name.is_system() => {}
                None => relations.unknown = Some(name.name.clone()),
            }
        }
    }

    fn add_calls<'a>(
        &self,
        calls: impl IntoIterator<Item = &'a String>,
        relations: &mut Relations,
    ) {
        let catalog = &self.catalog;
        let may_read = |name: &&String| match catalog.dialect {
            Dialect::Mysql => true,
            Dialect::Postgres | Dialect::Sqlite => {
                catalog.volatile_functions.contains(*name)
                    && catalog.definitions.contains_key(*name)
            }
        };
        if let Some(name) = calls.into_iter().find(may_read) {
            relations.function = Some(name.clone());
        }
    }

    fn add(&self, id: TableId, relations: &mut Relations) {
        if relations.ids.insert(id)
            && let Some(view) = self.views.get(&id)
        {
            self.add_calls(&view.calls, relations);
            // Postgres prints a definition for our own search path.
            self.add_names(&view.reads, &[], relations);
        }
    }

    pub(super) fn id(
        &self,
        schema: Option<&str>,
        name: &str,
        search_path: &[String],
    ) -> Option<TableId> {
        let is_same = |written: &str, own: &str| match self.catalog.dialect {
            Dialect::Postgres => written == own,
            Dialect::Mysql | Dialect::Sqlite => written.eq_ignore_ascii_case(own),
        };
        let table = |id: &TableId| &self.catalog.tables[*id];
        let ids = self.ids.get(&name.to_ascii_lowercase())?.iter().copied();
        let mut ids = Vec::from_iter(ids.filter(|id| is_same(name, &table(id).name)));
        // MySQL can have two tables whose names differ only in case.
        ids.sort_by_key(|id| table(id).name != name);
        let mut ids = ids.into_iter();
        match schema {
            Some(schema) => ids.find(|id| is_same(schema, &table(id).schema)),
            None if search_path.is_empty() => ids.find(|id| table(id).is_visible),
            None => search_path
                .iter()
                .find_map(|schema| ids.clone().find(|id| table(id).schema == *schema)),
        }
    }
}
