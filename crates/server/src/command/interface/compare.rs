//! The differences between two interfaces that break clients of the older one.

use rows::ParamInfo;

use super::model::{Interface, Item};

pub(super) fn breaking_changes(old: &Interface, new: &Interface) -> Vec<String> {
    let mut all = Vec::new();
    for ((section, old), (_, new)) in old.sections().into_iter().zip(new.sections()) {
        for old in old {
            let changes = match new.iter().find(|new| new.name == old.name) {
                Some(new) => [inputs(old, new), outputs(old, new)].concat(),
                None => vec!["removed".to_owned()],
            };
            all.extend(
                changes
                    .iter()
                    .map(|change| format!("{section}.{}: {change}", old.name)),
            );
        }
    }
    all.extend(policies(old, new));
    all
}

/// Any change may deny somebody, except one to `true`.
fn policies<'a>(old: &'a Interface, new: &'a Interface) -> impl Iterator<Item = String> + 'a {
    old.policies
        .iter()
        .filter_map(|(key, before)| match new.policies.get(key) {
            Some(now) if now == before || now == "true" => None,
            Some(now) => Some(format!("{key}: changed from `{before}` to `{now}`")),
            // The removal of a query, a mutation, a channel or its `publish` is reported already.
            None if key.starts_with("entities.") || key.starts_with("events.") => {
                Some(format!("{key}: removed"))
            }
            None => None,
        })
}

fn inputs(old: &Item, new: &Item) -> Vec<String> {
    let kind = |it: &ParamInfo| format!("{}{}", it.kind, if it.list { "[]" } else { "" });
    let mut changes = Vec::new();
    for before in old.params.iter().filter(|_| !new.action) {
        let (name, from) = (&before.name, kind(before));
        match new.params.iter().find(|it| it.name == *name).map(kind) {
            None => changes.push(format!("parameter `{name}` was removed")),
            Some(to) if to == from || to == "any" && !before.list => {}
            Some(to) => changes.push(format!("parameter `{name}` changed from {from} to {to}")),
        }
    }
    for ParamInfo { name, .. } in new.params.iter().filter(|it| !it.optional) {
        if !old.params.iter().any(|it| it.name == *name && !it.optional) {
            changes.push(format!("parameter `{name}` is now required"));
        }
    }
    changes
}

fn outputs(old: &Item, new: &Item) -> Vec<String> {
    let mut changes = Vec::new();
    for before in &old.columns {
        let change = match new.columns.iter().find(|it| it.name == before.name) {
            None => "was removed".to_owned(),
            Some(now) if now.kind != before.kind => {
                format!("changed from {} to {}", before.kind, now.kind)
            }
            Some(now) if now.nullable && !before.nullable => "can now be null".to_owned(),
            Some(_) => continue,
        };
        changes.push(format!("column `{}` {change}", before.name));
    }
    if old.key != new.key {
        changes.push(format!("key changed from {:?} to {:?}", old.key, new.key));
    }
    if old.entity != new.entity {
        changes.push(format!(
            "record type changed from {} to {}",
            old.entity, new.entity
        ));
    }
    for (what, old, new) in [
        ("event", &old.events, &new.events),
        ("record type", &old.records, &new.records),
        ("setting", &old.features, &new.features),
    ] {
        let removed = old.iter().filter(|name| !new.contains(name));
        changes.extend(removed.map(|name| format!("{what} `{name}` was removed")));
    }
    changes
}
