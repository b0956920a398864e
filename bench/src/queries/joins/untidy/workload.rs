//! The queries and writes of the untidy workload.

use super::super::workloads::{Mix, Workload, Write};

const QUERIES: &str = include_str!("../../../../workloads/untidy-queries.sql");

/// User `n` works on project `n`, whose newest issue is `n`.
pub(super) const UNTIDY: Workload = Workload {
    schema: include_str!("../../../../workloads/untidy.sql"),
    queries: "",
    groups: 6_000,
    scopes: |_| Vec::new(),
};

/// Shows the hot row.
pub(super) const HOT_QUERY: &str = "label";

/// What a user has open during an event, and the writes to it.
pub(super) const PAGE_QUERIES: [&str; 3] = ["board", "thread", "open"];
pub(super) const PAGE_MIX: &Mix = &[(RENAME, 4), (COMMENT, 3), (ADD_ISSUE, 1), (USE_LABEL, 2)];

/// The same for throughput, where every result is a join.
pub(super) const JOIN_QUERIES: [&str; 4] = ["board", "thread", "issue", "assigned"];
pub(super) const JOIN_MIX: &Mix = &[(RENAME_IN_JOINS, 6), (COMMENT, 3), (USE_LABEL, 1)];

/// Copies of one statement under these names are more than the server's four connections.
pub(super) const REPORTS: [&str; 6] = [
    "report_1", "report_2", "report_3", "report_4", "report_5", "report_6",
];

const RENAME: Write = Write {
    sql: "update issues set title = '@' || $3, updated_at = 2000000 + $3 where id = $2",
    effects: &[("board", "title", 0)],
};
const RENAME_IN_JOINS: Write = Write {
    effects: &[
        ("board", "title", 0),
        ("issue", "title", 0),
        ("assigned", "title", 0),
    ],
    ..RENAME
};
const COMMENT: Write = Write {
    sql: "insert into comments values (3000000 + $3 * 10000 + $2, $2, $1, '@' || $3)",
    effects: &[("thread", "body", 0), ("board", "comments", 2)],
};
/// Raises the count in `open`. It is not timed, because each project starts from another count.
const ADD_ISSUE: Write = Write {
    sql: "insert into issues values (1500000 + $3 * 10000 + $2, $2, null, 'Old', 'todo', 0, null)",
    effects: &[],
};
/// The hot row. Every board joins it, but does not show this column.
const USE_LABEL: Write = Write {
    sql: "update labels set uses = uses + 1 where id = 1",
    effects: &[],
};

/// The statement of `query`, with the placeholder `:id`.
pub(super) fn statement(query: &str) -> &'static str {
    let name = if REPORTS.contains(&query) {
        "report"
    } else {
        query
    };
    let mut blocks = QUERIES.split("-- name: ");
    let sql = blocks.find_map(|block| block.strip_prefix(name)?.strip_prefix('\n'));
    sql.expect("the file has every query that is named here")
        .trim()
}

/// The configuration that declares `queries` and [`HOT_QUERY`].
pub(super) fn declarations(queries: &[&str]) -> String {
    let tables = queries.iter().chain(&[HOT_QUERY]).map(|query| {
        let sql = statement(query);
        format!("[queries.{query}]\nsql = {sql:?}\npolicy = \"claims.sub != null\"\n")
    });
    tables.collect()
}
