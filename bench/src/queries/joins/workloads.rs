//! The subscriptions and writes of each workload. Schemas and queries are in `bench/workloads`.

/// A database and the queries that its users open.
pub(super) struct Workload {
    pub(super) schema: &'static str,
    pub(super) queries: &'static str,
    /// Users are assigned to groups in rotation, both numbered from 1. A group is a project or a
    /// tenant: a write affects all of its users equally.
    pub(super) groups: u32,
    /// The scopes that each user of a group subscribes to.
    pub(super) scopes: fn(u32) -> Vec<String>,
}

impl Workload {
    pub(super) fn group(&self, user: u32) -> u32 {
        (user - 1) % self.groups + 1
    }
}

/// One kind of transaction.
pub(super) struct Write {
    /// `$1` is a user, `$2` its group, and `$3` counts this statement's executions for the group.
    pub(super) sql: &'static str,
    /// For each result that changes: the query, a column, and that column's highest counter before
    /// the first execution. Each execution raises it by one; see [`deliveries`](super::deliveries).
    pub(super) effects: &'static [(&'static str, &'static str, u32)],
}

macro_rules! workload_file {
    ($name:literal) => {
        include_str!(concat!("../../../workloads/", $name))
    };
}

pub(super) const TRACKER: Workload = Workload {
    schema: workload_file!("tracker.sql"),
    queries: workload_file!("tracker.toml"),
    groups: 2_000,
    scopes: |project| {
        vec![
            format!("query:board?project={project}"),
            format!("query:thread?issue={}", project + 97_999),
            "query:mine".to_owned(),
        ]
    },
};

/// Its settings first continue `[limits.web]`, because the application has one address.
pub(super) const ENDPOINTS: Workload = Workload {
    schema: concat!(
        workload_file!("tracker.sql"),
        workload_file!("endpoints.sql")
    ),
    queries: "rate_per_second = 0\n[recordings]\ntables = [\"*\"]\nignore = [\"users.last_seen\"]",
    ..TRACKER
};

/// Its queries and writes are in `bench/clients`.
pub(super) const ORM: Workload = Workload {
    schema: workload_file!("orm.sql"),
    queries: "",
    groups: 100,
    scopes: |_| Vec::new(),
};

/// Writes with their relative frequencies.
pub(super) type Mix = [(Write, usize)];

pub(super) const TRACKER_MIX: &Mix = &[(RENAME_ISSUE, 4), (COMMENT, 3), (LAST_SEEN, 3)];
pub(super) const ZERO_MIX: &Mix = &[(RENAME_ISSUE, 4), (UNCOUNTED_COMMENT, 3), (LAST_SEEN, 3)];
pub(super) const COMMENT_MIX: &Mix = &[(UNCOUNTED_COMMENT, 1)];
/// For at most 1,000 users, these write to projects that none of them has open.
pub(super) const OTHER_TENANTS_MIX: &Mix = &[(RENAME_OTHER_ISSUE, 1), (COMMENT_ON_OTHER_ISSUE, 1)];

const RENAME_OTHER_ISSUE: Write = Write {
    sql: "update issues set title = '@' || $3, updated_at = now() where id = $2 + 98999",
    effects: &[],
};
const COMMENT_ON_OTHER_ISSUE: Write = Write {
    sql: "insert into comments (issue_id, author_id, body) values ($2 + 98999, $1, '@' || $3)",
    effects: &[],
};
const RENAME_ISSUE: Write = Write {
    sql: "update issues set title = '@' || $3, updated_at = now() where id = $2 + 97999",
    effects: &[("board", "title", 0)],
};
const COMMENT: Write = Write {
    sql: "insert into comments (issue_id, author_id, body) values ($2 + 97999, $1, '@' || $3)",
    effects: &[("thread", "body", 0), ("board", "comments", 2)],
};
const UNCOUNTED_COMMENT: Write = Write {
    effects: &[("thread", "body", 0)],
    ..COMMENT
};
pub(super) const LAST_SEEN: Write = Write {
    sql: "update users set last_seen = now() where id = $1",
    effects: &[],
};
/// Every board shows this label.
pub(super) const RENAME_LABEL: Write = Write {
    sql: "update labels set name = '@' || $3 where id = 1",
    effects: &[("board", "labels", 0)],
};

/// The soak compares whole results, so its own writes need no counters.
pub(super) const SOAK_MIX: &Mix = &[
    (RENAME_ISSUE, 30),
    (COMMENT, 40),
    (REASSIGN_ISSUE, 40),
    (DELETE_COMMENT, 20),
    (RENAME_USER, 20),
    (SET_MEMBERSHIP, 20),
    (LAST_SEEN, 10),
];

/// Moves an issue to the top of its board, often from beyond the `LIMIT`, and changes `mine`.
const REASSIGN_ISSUE: Write = Write {
    sql: "update issues set assignee_id = $1, updated_at = now(),
            status = (array['todo', 'doing', 'done'])[$3 % 3 + 1]
          where id = $2 - 1 + 2000 * ($3 % 48 + 1)",
    effects: &[],
};
const DELETE_COMMENT: Write = Write {
    sql: "with deleted as (
            delete from comments
            where id = (select min(id) from comments where issue_id = $2 + 97999))
          select",
    effects: &[],
};
const RENAME_USER: Write = Write {
    sql: "update users set name = '@' || $3 where id = $1",
    effects: &[],
};
/// Every fourth execution removes the user from the team, which empties the board.
const SET_MEMBERSHIP: Write = Write {
    sql: "with removed as (delete from members where user_id = $1 and $3 % 4 = 1),
            added as (
              insert into members select $1 % 200 + 1, $1 where $3 % 4 <> 1 on conflict do nothing)
          select",
    effects: &[],
};

pub(super) const SHOP: Workload = Workload {
    schema: workload_file!("shop.sql"),
    queries: workload_file!("shop.toml"),
    groups: 200,
    scopes: |tenant| {
        ["orders", "to_review", "sales", "inventory"]
            .map(|query| format!("query:{query}?tenant=00000000-0000-4000-8000-{tenant:012}"))
            .into()
    },
};

pub(super) const SHOP_MIX: &Mix = &[
    (PLACE_ORDER, 3),
    (RESTOCK, 3),
    (FINISH_REVIEW, 2),
    (RENAME_CUSTOMER, 1),
    (RENAME_PRODUCT, 1),
];

/// The newest order always has customer 0 and product 0, so renaming either changes `orders`.
const PLACE_ORDER: Write = Write {
    sql: "with placed as (
            insert into orders
            values (gen_random_uuid(), tenant_id($2), 200 + $3, row_id('customer', $2, 0))
            returning id, tenant_id)
          insert into order_lines select id, 0, tenant_id, 'sku-0', 1, 9.90 from placed",
    effects: &[("orders", "number", 200), ("sales", "units", 120)],
};
const RESTOCK: Write = Write {
    sql: "update stock set quantity = quantity + 1
          where tenant_id = tenant_id($2) and sku = 'sku-7' and warehouse = $3 % 2 + 1",
    effects: &[("inventory", "on_hand", 20)],
};
/// The first order leaves the result, and the next one enters its `LIMIT`.
const FINISH_REVIEW: Write = Write {
    sql: "delete from reviews where id = row_id('review', $2, $3)",
    effects: &[("to_review", "number", 10)],
};
const RENAME_CUSTOMER: Write = Write {
    sql: "update customers set name = '@' || $3 where id = row_id('customer', $2, 0)",
    effects: &[("orders", "customer", 0)],
};
const RENAME_PRODUCT: Write = Write {
    sql: "update products set name = '@' || $3 where tenant_id = tenant_id($2) and sku = 'sku-0'",
    effects: &[("orders", "lines", 0), ("inventory", "name", 0)],
};

pub(super) const SHORT_PLAYLIST: Workload = Workload {
    schema: concat!(
        workload_file!("playlist.sql"),
        "update tracks set playlist_id = 1 where id <= 50"
    ),
    queries: workload_file!("playlist.toml"),
    groups: 1,
    scopes: |playlist| vec![format!("query:playlist?playlist={playlist}")],
};
pub(super) const LONG_PLAYLIST: Workload = Workload {
    schema: concat!(
        workload_file!("playlist.sql"),
        "update tracks set playlist_id = 1 where id <= 10000"
    ),
    ..SHORT_PLAYLIST
};

pub(super) const RENAME_TRACK: Write = Write {
    sql: "update tracks set title = '@' || $3 where id = $3 % 50 + 1",
    effects: &[("playlist", "title", 0)],
};
/// Moves a track by at least a third of the playlist.
pub(super) const MOVE_TRACK: Write = Write {
    sql: "update tracks set position = (position + 7001) % 20000, moves = $3
          where id = $3 % 50 + 1",
    effects: &[("playlist", "moves", 0)],
};
