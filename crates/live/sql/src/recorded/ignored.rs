//! Removes the ignored columns from what a recorded statement depends on.
//!
//! With `users.last_login` ignored:
//!
//! ```text
//! select name, last_login from users                      it does not count
//! select distinct id, last_login from users               nor here, since `id` decides
//! select name from users where last_login is not null     it counts, as it would in a join or sort
//! ```

use std::cell::LazyCell;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{Catalog, TableId};

use super::sign_out::SessionColumn::{self, Data, Expiry, User};
use super::ties::Determined;
use crate::bind::{Expr, Op, Select, Tree};
use crate::planner::Prepared;
use crate::routing::Reach;
use crate::routing::columns::presumed_inputs;

/// A framework's table of sessions. Names are in lower case and without underscores, since each
/// ORM spells them in its own way.
struct SessionTable {
    /// `None` if its columns are so unusual that it can have any name.
    names: Option<&'static [&'static str]>,
    /// The columns that identify it, besides `expiry`.
    columns: [&'static str; 2],
    /// The column that visits renew.
    expiry: &'static str,
    /// The further columns to ignore, or `None` for all. The others can change a page, as a user's
    /// active organisation does.
    ignored: Option<&'static [&'static str]>,
    /// The ignored columns by which an update can end a session.
    sign_out: &'static [(&'static str, SessionColumn)],
}

const SESSION_TABLES: [SessionTable; 8] = [
    SessionTable {
        names: Some(&["djangosession"]),
        columns: ["sessionkey", "sessiondata"],
        expiry: "expiredate",
        ignored: None,
        sign_out: &[("sessiondata", Data), ("expiredate", Expiry)],
    },
    // Rails
    SessionTable {
        names: Some(&["sessions"]),
        columns: ["sessionid", "data"],
        expiry: "updatedat",
        ignored: None,
        sign_out: &[("data", Data)],
    },
    // Laravel
    SessionTable {
        names: Some(&["sessions"]),
        columns: ["id", "payload"],
        expiry: "lastactivity",
        ignored: None,
        sign_out: &[("userid", User)],
    },
    // Better Auth
    SessionTable {
        names: Some(&["session", "sessions"]),
        columns: ["token", "userid"],
        expiry: "expiresat",
        ignored: Some(&["updatedat"]),
        sign_out: &[("expiresat", Expiry)],
    },
    // Auth.js
    SessionTable {
        names: Some(&["session", "sessions"]),
        columns: ["sessiontoken", "userid"],
        expiry: "expires",
        ignored: Some(&["updatedat"]),
        sign_out: &[("expires", Expiry)],
    },
    // express-session with pg
    SessionTable {
        names: None,
        columns: ["sid", "sess"],
        expiry: "expire",
        ignored: Some(&[]),
        sign_out: &[("expire", Expiry)],
    },
    // express-session with Knex
    SessionTable {
        names: None,
        columns: ["sid", "sess"],
        expiry: "expired",
        ignored: Some(&[]),
        sign_out: &[("expired", Expiry)],
    },
    // express-session with Sequelize
    SessionTable {
        names: Some(&["session", "sessions"]),
        columns: ["sid", "data"],
        expiry: "expires",
        ignored: Some(&["updatedat"]),
        sign_out: &[("expires", Expiry)],
    },
];

/// The tables and columns whose changes never signal.
#[derive(Clone, Debug)]
pub struct Ignored {
    /// Whole tables.
    pub tables: BTreeSet<TableId>,
    /// Columns, each after its table. A key counts nevertheless.
    pub columns: BTreeSet<(TableId, usize)>,
    /// Those of them that do not even count as a bound in a filter.
    expiries: BTreeSet<(TableId, usize)>,
    /// Those that count when they end a session.
    pub(super) session_columns: BTreeMap<TableId, Vec<(usize, SessionColumn)>>,
}

impl Ignored {
    pub(super) const NOTHING: Self = Self {
        tables: BTreeSet::new(),
        columns: BTreeSet::new(),
        expiries: BTreeSet::new(),
        session_columns: BTreeMap::new(),
    };

    /// Ignores the renewal of sessions, but not their inserts and deletes.
    pub fn sessions(catalog: &Catalog) -> Self {
        let plain = |name: &str| name.to_ascii_lowercase().replace('_', "");
        let mut ignored = Self::NOTHING;
        for (id, table) in catalog.tables.iter().enumerate() {
            let table_name = plain(&table.name);
            let is_named = |known: &&SessionTable| {
                let names = known.names;
                names.is_none_or(|names| names.contains(&table_name.as_str()))
            };
            let position = |name: &str| {
                let mut columns = table.columns.iter();
                columns.position(|column| plain(&column.name) == name)
            };
            for known in SESSION_TABLES.iter().filter(is_named) {
                let ([Some(_), Some(_)], Some(expiry)) =
                    (known.columns.map(position), position(known.expiry))
                else {
                    continue;
                };
                let mut columns: Vec<_> = match known.ignored {
                    Some(names) => names.iter().copied().filter_map(position).collect(),
                    None => (0..table.columns.len()).collect(),
                };
                columns.push(expiry);
                ignored
                    .columns
                    .extend(columns.into_iter().map(|column| (id, column)));
                ignored.expiries.insert((id, expiry));
                let sign_out = known.sign_out.iter();
                let sign_out = sign_out.filter_map(|(name, kind)| Some((position(name)?, *kind)));
                ignored.session_columns.insert(id, sign_out.collect());
            }
        }
        ignored
    }

    /// The session tables of the supported frameworks.
    pub fn session_tables(&self) -> impl Iterator<Item = TableId> {
        self.expiries.iter().map(|(table, _)| *table)
    }

    /// True for the session table of a supported framework.
    pub fn is_session(&self, id: TableId) -> bool {
        self.expiries.iter().any(|(table, _)| *table == id)
    }

    /// The addresses of the uses of ignored columns that do not count.
    pub(super) fn unread(&self, tree: &Tree, catalog: &Catalog) -> BTreeSet<usize> {
        let is_in = |expr: &Expr, columns: &BTreeSet<_>| {
            stored_column(expr, tree, catalog).is_some_and(|column| columns.contains(&column))
        };
        let bounds = tree.exprs.iter().filter(|expr| {
            matches!(
                expr.op,
                Op::Between(_) | Op::Compare(Ordering::Less | Ordering::Greater, _)
            )
        });
        let operands = bounds.flat_map(|bound| &bound.args).map(Arc::as_ref);
        let expiries = operands.filter(|operand| is_in(operand, &self.expiries));
        let root = tree
            .root
            .select
            .as_deref()
            .filter(|_| !tree.has_opaque_names);
        let shown = root
            .into_iter()
            .flat_map(|select| only_shown(select, tree, catalog));
        let shown = shown.filter(|column| is_in(column, &self.columns));
        expiries.chain(shown).map(Expr::address).collect()
    }

    /// The positions of the result's columns that show nothing but what `reaches` ignore.
    pub(super) fn outputs(
        &self,
        prepared: &Prepared,
        catalog: &Catalog,
        reaches: &[Reach],
        unread: &BTreeSet<usize>,
    ) -> Vec<usize> {
        let tree = &prepared.tree;
        let Some(select) = tree
            .root
            .select
            .as_ref()
            .filter(|_| !prepared.fields().is_empty())
        else {
            return Vec::new();
        };
        // Their changes have the statement run, which shows whether a generated column differs.
        let inputs = LazyCell::new(|| presumed_inputs(tree, catalog, unread));
        let is_ignored = |(id, column): (TableId, usize)| {
            let mut own = reaches.iter().filter(|reach| reach.id == id);
            self.columns.contains(&(id, column))
                && (own.all(|reach| !reach.columns.contains(&column))
                    || inputs.contains(&(id, column)))
        };
        let shows_only_ignored = |item: &Expr| {
            // An aggregate or a window also depends on which rows there are.
            let is_opaque = |op: &Op| {
                matches!(op, Op::Aggregate(_) | Op::Name | Op::Rows(_))
                    || matches!(op, Op::Call(_)) && !select.windows.is_empty()
            };
            let columns = columns_in(item);
            let mut stored = columns
                .iter()
                .map(|column| stored_column(column, tree, catalog));
            !item.contains(&is_opaque)
                && !columns.is_empty()
                && stored.all(|column| column.is_some_and(is_ignored))
        };
        let positions = 0..select.items.len();
        positions
            .filter(|position| shows_only_ignored(&select.items[*position]))
            .collect()
    }
}

/// The uses of columns in `select` that do not decide which rows it returns, or their order.
fn only_shown<'a>(select: &'a Select, tree: &Tree, catalog: &Catalog) -> Vec<&'a Expr> {
    let groups = || select.groups.iter().map(Arc::as_ref);
    let items = || select.items.iter().map(Arc::as_ref);
    let keys = || select.order.iter().map(|term| &*term.expr);
    // `ORDER BY 1 COLLATE NOCASE` and DISTINCT ON can refer to items without the binder.
    let is_bound = |op: &Op| matches!(op, Op::Aggregate(_) | Op::Column(_) | Op::Rows(_));
    if !groups().chain(keys()).all(|term| term.contains(&is_bound))
        || select.is_distinct && !select.windows.is_empty()
    {
        return Vec::new();
    }
    let mut deciding = Vec::from_iter(keys().flat_map(columns_in));
    let distinct = Vec::from_iter(items().filter(|_| select.is_distinct));
    for terms in [Vec::from_iter(groups()), distinct] {
        let determined = Determined::by(terms.iter().copied(), select, tree, catalog);
        let follows_key = |expr: &Expr| {
            expr.column()
                .is_some_and(|column| determined.has_row(column.occurrence))
        };
        let columns = terms.iter().flat_map(|term| columns_in(term));
        deciding.extend(columns.filter(|column| !follows_key(column)));
    }
    let deciding = BTreeSet::from_iter(deciding.into_iter().map(Expr::address));
    let columns = items().chain(groups()).flat_map(columns_in);
    columns
        .filter(|column| !deciding.contains(&column.address()))
        .collect()
}

fn columns_in(expr: &Expr) -> Vec<&Expr> {
    let mut parts = expr.parts();
    parts.retain(|part| part.column().is_some());
    parts
}

/// The table's column that `expr` is, also through views and subqueries.
pub(super) fn stored_column(
    expr: &Expr,
    tree: &Tree,
    catalog: &Catalog,
) -> Option<(TableId, usize)> {
    let column = expr.column()?;
    let occurrence = &tree.occurrences[column.occurrence];
    match occurrence.table {
        Some(id) if catalog.tables[id].view.is_none() => Some((id, column.column)),
        _ => {
            let query = &occurrence.query;
            let select = query.select.as_ref().filter(|_| query.is_transparent)?;
            stored_column(select.items.get(column.column)?, tree, catalog)
        }
    }
}
