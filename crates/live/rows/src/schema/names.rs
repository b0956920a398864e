//! Finds the objects whose definitions can affect the declarations.

use std::collections::BTreeSet;

use database::Catalog;

use crate::config::Config;

/// Every name in `config` that may be a table's.
pub(super) fn names(config: &Config, catalog: &Catalog) -> BTreeSet<String> {
    let entities = config
        .entities
        .iter()
        .map(|(name, it)| it.table.as_ref().unwrap_or(name));
    let tables = entities.chain(config.channels.values().flat_map(|it| &it.records));
    let tables = tables.chain(
        config
            .queries
            .values()
            .flat_map(|spec| spec.reads.iter().flatten()),
    );
    let queries = config
        .queries
        .values()
        .flat_map(|it| it.policy.iter().chain([&it.sql]));
    let mutations = config
        .mutations
        .values()
        .flat_map(|it| it.sql.iter().flatten().chain(&it.policy));
    let shapes = config.entities.values().flat_map(|it| &it.shape);
    let channels = config
        .channels
        .values()
        .flat_map(|spec| spec.policies.values());
    let mut names = BTreeSet::new();
    for text in tables
        .clone()
        .chain(queries)
        .chain(mutations)
        .chain(shapes)
        .chain(channels)
    {
        sql::names(catalog, text, &mut names);
    }
    names.extend(tables.map(|it| it.to_ascii_lowercase()));
    names
}
