//! Lists orgs, types and aggregates.

use source::Fault;
use wire::events::{ListPage, Listed};
use wire::{Cursor, Seq};

use super::shard::Shard;
use crate::model::{Aggregate, Lookup, Scope, segments};

/// The character after `/`. A name followed by it sorts after everything below that name.
const AFTER_SLASH: char = '0';

/// Which page of a list to read.
#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    /// The last name of the previous page.
    pub after: Option<String>,
    /// Include deleted aggregates.
    pub deleted: bool,
    /// The most names on the page. At least 1.
    pub limit: usize,
}

impl Shard {
    /// Lists what is directly below `parent`: nothing, an org, or an org and a type. It returns up
    /// to one item more than the limit, which shows that there is a next page.
    pub(crate) fn list(
        &self,
        parent: &[&str],
        options: &ListOptions,
    ) -> Result<(Vec<Listed>, Cursor), Fault> {
        let prefix: String = parent.iter().flat_map(|name| [name, "/"]).collect();
        let is_leaf = parent.len() == 2;
        let following = |name: &str| format!("{name}{}", if is_leaf { '\0' } else { AFTER_SLASH });
        let start = options
            .after
            .as_deref()
            .map_or_else(String::new, following)
            .max(prefix.clone());
        let snapshot = self.index.snapshot();
        let (mut items, mut aggregates) = (Vec::new(), snapshot.aggregates(&start));
        while items.len() <= options.limit
            && let Some((key, aggregate)) = aggregates.next().transpose()?
            && key.starts_with(&prefix)
        {
            // A later horizon would hide an aggregate that was live in the snapshot.
            let horizon = self.index.horizon(&key);
            let is_forgotten = horizon.forgets(&aggregate) && !aggregate.has_batches();
            if is_forgotten || !aggregate.is_live() && !options.deleted {
                continue;
            }
            if is_leaf {
                items.push(listed(key, &aggregate));
            } else {
                let name = format!("{prefix}{}", segments(&key)[parent.len()]);
                aggregates = snapshot.aggregates(&following(&name));
                items.push(Listed {
                    name,
                    ..Listed::default()
                });
            }
        }
        Ok((items, self.cursor(Seq::new(snapshot.totals.last))))
    }

    /// True if `scope` names an aggregate, also one that was deleted or has expired.
    pub(crate) fn has_matched(&self, scope: &Scope) -> Result<bool, Fault> {
        let head = self.head().get();
        let horizons = self.index.horizons();
        if horizons.for_reader(scope, |_op| true, head).count() > 0 {
            return Ok(true);
        }
        drop(horizons);
        let snapshot = self.index.snapshot();
        let mut start = String::new();
        while let Some((key, _aggregate)) = snapshot.aggregates(&start).next().transpose()? {
            let names = segments(&key);
            let Some(level) = (0..3).find(|level| !scope.has_name(*level, names[*level])) else {
                return Ok(true);
            };
            start = match level {
                0 | 1 => format!("{}{AFTER_SLASH}", names[..=level].join("/")),
                _ => {
                    let parent = names[..2].join("/");
                    match scope.names[2].iter().find(|id| ***id > *names[2]) {
                        Some(id) => format!("{parent}/{id}"),
                        None => format!("{parent}{AFTER_SLASH}"),
                    }
                }
            };
        }
        Ok(false)
    }
}

/// Joins the results of [`Shard::list`] into one page.
pub(crate) fn merge_pages(pages: Vec<(Vec<Listed>, Cursor)>, limit: usize) -> ListPage {
    let (items, cursors): (Vec<_>, Vec<_>) = pages.into_iter().unzip();
    let mut items: Vec<Listed> = items.into_iter().flatten().collect();
    // The order of the index, in which an org or a type is followed by a slash.
    items.sort_by_cached_key(|it| {
        format!("{}{}", it.name, if it.version.is_some() { "" } else { "/" })
    });
    items.dedup_by(|a, b| a.name == b.name);
    let has_next = items.len() > limit;
    items.truncate(limit);
    ListPage {
        next: items.last().filter(|_| has_next).map(|it| it.name.clone()),
        cursor: cursors.first().filter(|_| cursors.len() == 1).cloned(),
        items,
        cursors,
    }
}

pub(super) const fn listed(name: String, aggregate: &Aggregate) -> Listed {
    Listed {
        name,
        incarnation: Some(aggregate.incarnation),
        version: Some(aggregate.version),
        floor: Some(aggregate.floor),
        deleted: !aggregate.is_live(),
    }
}
