//! The database connection and the limits of live queries.

use std::time::Duration;

use super::super::key::{Key, Kind, key};
use super::limits::{DAY_MS, MANY};

/// `[limits.queries]` and `[database]`.
pub(super) const KEYS: &[Key] = &[
    key(
        "limits.queries",
        "per_tenant",
        Kind::Count(1, MANY, |s| &mut s.query_limits.per_tenant),
        "Query subscriptions per tenant, as identified by `auth.tenant_claim`. Further ones get \
         `subscription-limit`.",
    ),
    key(
        "limits.queries",
        "per_user",
        Kind::Count(1, MANY, |s| &mut s.query_limits.per_user),
        "Query subscriptions per user (`subscription-limit`) and, separately, concurrent one-off \
         reads (`busy`). Reads without `claims.sub` are not counted.",
    ),
    key(
        "limits.queries",
        "recordings",
        Kind::Count(1, MANY, |s| &mut s.query_limits.recordings),
        "Maximum recordings that are followed. Each part counts.",
    ),
    key(
        "limits.queries",
        "result_bytes",
        Kind::Count(1, MANY, |s| &mut s.query_limits.database.result_bytes),
        "Maximum size of one result.",
    ),
    key(
        "limits.queries",
        "result_rows",
        Kind::Count(1, MANY, |s| &mut s.query_limits.result_rows),
        "Maximum rows in one result.",
    ),
    key(
        "limits.queries",
        "results",
        Kind::Count(1, MANY, |s| &mut s.query_limits.results),
        "Results in memory, above which new ones get `subscription-limit`. Subscribers with the \
         same query and inputs share one.",
    ),
    key(
        "limits.queries",
        "shape_bytes",
        Kind::Count(1, MANY, |s| &mut s.query_limits.shape_bytes),
        "Maximum size of one shape.",
    ),
    key(
        "limits.queries",
        "shape_rows",
        Kind::Count(1, MANY, |s| &mut s.query_limits.shape_rows),
        "Maximum rows in one shape.",
    ),
    key(
        "limits.queries",
        "shapes",
        Kind::Count(1, MANY, |s| &mut s.query_limits.shapes),
        "Maximum shapes in memory. Clients with the same columns, filter and claims share one.",
    ),
    key(
        "limits.queries",
        "statements",
        Kind::Count(1, MANY, |s| &mut s.query_limits.statements),
        "Maximum distinct statements from `POST /v1/live` whose plans are in memory.",
    ),
    key(
        "limits.queries",
        "transaction_bytes",
        Kind::Count(1, MANY, |s| &mut s.query_limits.database.transaction_bytes),
        "Memory for the changes of one transaction. Above it, they are discarded, and every result \
         on their tables is read again.",
    ),
    key(
        "database",
        "url",
        Kind::SharedKey(|s| &mut s.database_url),
        "The application's database: `sqlite:PATH`, `postgres://USER@HOST/NAME` or \
         `mysql://USER@HOST/NAME`.",
    ),
    key(
        "database",
        "replication_url",
        Kind::SharedKey(|s| &mut s.replication_url),
        "Direct Postgres URL for logical replication, if `url` names a connection pooler.",
    ),
    key(
        "database",
        "replicas",
        Kind::SecretList(|settings| &mut settings.replicas),
        "The URL of each Postgres standby that the application reads. Its pages refetch once all \
         have replayed a change. Write a comma in a URL as `%2C`.",
    ),
    key(
        "database",
        "always_prepare",
        Kind::Flag(|settings| &mut settings.always_prepares),
        "Postgres: prepare statements although `url` looks like a pooler, as Neon's direct \
         one does.",
    ),
    key(
        "database",
        "allow_unlimited_wal",
        Kind::Flag(|settings| &mut settings.allows_unlimited_wal),
        "Postgres, with [bus]: start although `max_slot_wal_keep_size` is unlimited. The \
         cluster's slot can then fill the database's disk while all nodes are stopped.",
    ),
    key(
        "database",
        "time_zone",
        Kind::OptionalText(|s| &mut s.time_zone),
        "Postgres: the time zone in which SQL is evaluated. Timestamps are always sent in UTC. \
         Default: that of a new session, as in `psql`.",
    ),
    key(
        "database",
        "settings",
        Kind::Map(|settings| &mut settings.row_security.settings),
        "Postgres: the claims that fill settings which row policies read, such as \
         `{ \"app.tenant\" = \"claims.org\" }`. With `\"\"`, a setting stays unset.",
    ),
    key(
        "database",
        "values",
        Kind::Values(|s| &mut s.database_values),
        "With `json`, Postgres arrays are sent as JSON arrays, Postgres timestamps as RFC 3339, \
         and SQLite's computed JSON and booleans as such. `tidings init` writes `json`.",
    ),
    key(
        "database",
        "key_secret",
        Kind::Secret(|s| &mut s.key_secret),
        "Keys the digest that is sent in place of a primary key which is not among a row's \
         columns. A cluster that sends one must share it; a single server generates its own.",
    ),
    key(
        "database",
        "capture",
        Kind::Capture(|s| &mut s.query_limits.database.capture),
        "How changes are found. `poll` reads every result at `poll_interval`, and needs no \
         logical replication. `stream` polls only what the change stream does not cover in time.",
    ),
    key(
        "database",
        "poll_interval",
        Kind::Interval(Duration::from_millis(100), |s| {
            &mut s.query_limits.database.poll_interval
        }),
        "How often a polled result is read, within `read_budget`.",
    ),
    key(
        "database",
        "read_budget",
        Kind::OptionalNumber(0.001, 1024.0, |s| &mut s.query_limits.read_budget),
        "Seconds of reading per second, above which the most expensive queries refresh less \
         often. If unset, only polling has a budget, of 0.25.",
    ),
    key(
        "database",
        "check_interval",
        Kind::Interval(Duration::from_secs(1), |s| {
            &mut s.query_limits.check_interval
        }),
        "The time within which every live query and shape is read whole, to find writes that the \
         database has not reported. Checks take at most a fifth of `read_budget`.",
    ),
    key(
        "database",
        "connections",
        Kind::Count(1, 1024, |s| &mut s.query_limits.database.connections),
        "Maximum concurrent reads and, separately, concurrent writes. Further reads take turns, \
         and writes wait in order.",
    ),
    key(
        "database",
        "timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.query_limits.database.timeout),
        "Time after which a statement gets `query-failed` or `mutation-failed`. A wait for a lock \
         gets `database-unavailable` after half of it; open subscriptions wait 15 s longer.",
    ),
    key(
        "database",
        "sleep_after_ms",
        Kind::Millis(0, DAY_MS, |s| &mut s.database_sleep_after),
        "Postgres, without [bus]: close every connection after this long without a subscriber or \
         request, so that a serverless database can suspend. 0 is never.",
    ),
    key(
        "database",
        "slow_read_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.query_limits.slow_read),
        "A read for a live query that takes this long is logged, at most once a minute per query. \
         A recorded statement that takes this long, and at least a second, is not run for ten \
         minutes, so its pages refetch more often.",
    ),
    key(
        "database",
        "required",
        Kind::Flag(|s| &mut s.database_required),
        "Report the server as ready only while it receives the database's changes. If false, an \
         outage is shown in `/readyz` but does not fail it, and does not delay the start.",
    ),
];
