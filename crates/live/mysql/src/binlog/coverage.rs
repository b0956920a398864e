//! What a stream must decode: the captured tables, and those whose writes cascade to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{Capture, Error, Row, TableId, Value};

use crate::schema::cascade::{ForeignKey, Values, Write, effects};
use crate::schema::{Casing, Encoding, Schema};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// Normalized by `casing`, like the keys of `tables`.
    pub(super) database: String,
    pub(super) casing: Casing,
    pub(super) tables: BTreeMap<String, Arc<CoveredTable>>,
    pub(super) captured: BTreeSet<TableId>,
    /// Those whose children are among `tables`.
    pub(super) foreign_keys: Vec<ForeignKey>,
    /// The objects whose DDL ends the stream, in ASCII lower case.
    pub(super) names: BTreeSet<String>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct CoveredTable {
    pub(super) name: String,
    /// True if the log shows a delete as an update.
    pub(super) is_versioned: bool,
    /// `None` if it only has captured descendants.
    pub(super) id: Option<TableId>,
    pub(super) key: Vec<usize>,
    pub(super) encodings: Vec<Encoding>,
    /// The captured tables that a delete can cascade to.
    pub(super) on_delete: BTreeSet<TableId>,
    /// The same for a change of each column that has any.
    pub(super) on_update: BTreeMap<usize, BTreeSet<TableId>>,
}

impl CoveredTable {
    /// Returns `None` without a key, since the catalog can then lack some of the log's columns.
    fn pattern(&self, values: &Values) -> Option<Row> {
        let value = |column| values.get(&column).cloned().unwrap_or(Value::Unchanged);
        let row = Row::from_iter((0..self.encodings.len()).map(value));
        let is_narrow = row.iter().any(|value| *value != Value::Unchanged);
        (is_narrow && !self.key.is_empty()).then_some(row)
    }
}

impl Coverage {
    /// Fails with [`Error::SchemaChanged`] if `capture` does not agree with `schema`.
    pub(crate) fn new(capture: &Capture, schema: &Schema) -> Result<Self, Error> {
        if !capture.is_unchanged(&schema.catalog.clone().with_ids_of(&capture.catalog)) {
            return Err(Error::SchemaChanged);
        }
        let name_of = |id: &TableId| schema.casing.normalize(&capture.catalog.tables[*id].name);
        let ids = BTreeMap::from_iter(capture.tables.iter().map(|id| (name_of(id), *id)));
        let mut foreign_keys = schema.foreign_keys.clone();
        let parents =
            BTreeSet::from_iter(foreign_keys.iter().filter_map(|key| key.parent.as_ref()));
        let mut tables = BTreeMap::new();
        for (name, layout) in &schema.layouts {
            let id = ids.get(name).copied();
            let mut table = CoveredTable {
                name: name.clone(),
                is_versioned: schema.versioned.contains(name),
                id,
                key: id.map_or_else(Vec::new, |id| capture.catalog.tables[id].key.clone()),
                encodings: layout.clone(),
                ..CoveredTable::default()
            };
            if parents.contains(name) {
                let captured_after = |write| {
                    let changed = effects(&foreign_keys, Some(name), write).into_iter();
                    BTreeSet::from_iter(changed.filter_map(|(child, _)| ids.get(child).copied()))
                };
                let updates = (0..layout.len()).map(Write::any_update);
                table.on_update = updates.map(captured_after).enumerate().collect();
                table.on_delete = captured_after(Write::any_delete());
                if table.is_versioned {
                    for changed in table.on_update.values_mut() {
                        changed.extend(&table.on_delete);
                    }
                }
                table.on_update.retain(|_, changed| !changed.is_empty());
            }
            if id.is_some() || !table.on_delete.is_empty() || !table.on_update.is_empty() {
                tables.insert(name.clone(), Arc::new(table));
            }
        }
        foreign_keys.retain(|key| tables.contains_key(&key.child));
        // A new foreign key on a child can connect further ancestors to a captured table. That
        // child is captured or has an action on one, so it is among `tables`.
        let mut names = capture.names.clone();
        names.extend(tables.keys().map(|name| name.to_ascii_lowercase()));
        Ok(Self {
            database: schema.casing.normalize(&schema.database),
            casing: schema.casing,
            tables,
            captured: capture.tables.clone(),
            foreign_keys,
            names,
        })
    }

    pub(crate) const fn captured(&self) -> &BTreeSet<TableId> {
        &self.captured
    }

    /// The [patterns](database::Commit::patterns) of the captured rows that `write` to `parent`
    /// cascades to. `None` stands for every row of a table.
    pub(super) fn cascade(&self, parent: &str, write: Write) -> Vec<(TableId, Option<Row>)> {
        let mut patterns = Vec::new();
        for (name, Write { old, new }) in effects(&self.foreign_keys, Some(parent), write) {
            let child = &self.tables[name];
            let after = new.map(|new| old.clone().into_iter().chain(new).collect());
            for values in [old].into_iter().chain(after) {
                patterns.extend(child.id.map(|id| (id, child.pattern(&values))));
            }
        }
        patterns
    }

    pub(super) fn is_ours(&self, database: &str) -> bool {
        self.casing.normalize(database) == self.database
    }

    pub(super) fn table(&self, database: &str, name: &str) -> Option<&Arc<CoveredTable>> {
        let table = self.tables.get(&self.casing.normalize(name));
        table.filter(|_| self.is_ours(database))
    }
}
