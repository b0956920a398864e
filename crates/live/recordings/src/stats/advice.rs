//! Turns the recent causes of a route's refetches into what an operator can do about them.
//!
//! | In the last five minutes | Advice |
//! |---|---|
//! | the route's own writes to `users.last_seen` woke it | `ignore = ["users.last_seen"]` |
//! | 12 pages were unsure about an update of `issues` | `ALTER TABLE … REPLICA IDENTITY FULL` |
//! | all 19 refetches for `users.last_login` changed nothing | ignore it in this route |
//! | writes to `issues.title` changed 3 pages | none: that is what the pages are for |

use std::collections::{BTreeMap, BTreeSet};

use matcher::Trigger;
use rows::config::RecordingsConfig;
use rows::tables::ignored_in_route;
use serde::Serialize;

use super::cause::Cause;
use super::route::{CauseReport, RouteReport, RouteSummary};
use super::{OTHER_ROUTES, needless};

/// From this many recent refetches, it is worth asking whether pages need their cause.
const FREQUENT_REFETCHES_MIN: u64 = 10;

/// After this many, a route's own writes of unknown columns are taken for inserts or deletes.
const OWN_TABLE_REFETCHES_MIN: u64 = 4;

const IGNORE_EFFECT: &str = "An ignored column still counts where a statement filters, joins or \
    sorts by it. Set this under `[recordings]` in tidings.toml. `tidings dev` applies it at \
    once; otherwise run `tidings reload`:";

const OLD_VALUES_EFFECT: &str = "They add WAL to each update and delete. On Postgres 18, undo this \
    before you add a virtual generated column, or updates fail. It briefly locks the \
    table; if it is partitioned, run it on each partition:";

#[derive(Debug, Serialize)]
pub(super) struct Advice {
    pub(super) title: &'static str,
    /// Backticks mark code.
    pub(super) text: String,
    /// SQL, or a line of the configuration, to copy.
    pub(super) fix: Option<String>,
    /// The statement that it is about.
    pub(super) statement: Option<String>,
}

impl Advice {
    pub(super) const fn new(title: &'static str, text: String) -> Self {
        Self {
            title,
            text,
            fix: None,
            statement: None,
        }
    }

    /// The text, followed by the lines to copy.
    pub(super) fn with_fix(&self) -> String {
        format!("{}\n{}", self.text, self.fix.as_deref().unwrap_or_default())
    }
}

pub(super) fn for_route(report: &RouteReport, config: &RecordingsConfig) -> Vec<Advice> {
    let causes = report.causes.iter();
    let recent = Vec::from_iter(causes.filter(|cause| cause.refetches.recent > 0));
    let summary = &report.summary;
    let own_writes = refetch_writes(summary).or_else(|| own_writes(&recent, config));
    let mut advice = Vec::from_iter(own_writes);
    let route = (&*summary.name, report.causes.as_slice());
    advice.extend(needless_refetches([route], config));
    for cause in recent {
        advice.extend(for_cause(cause, summary.is_restless));
    }
    advice.extend(unsignalled_changes(summary));
    advice.extend(proxy_cache(summary));
    advice.extend(delays(summary, config).filter(|_| !summary.is_failing));
    advice.extend(cache_hits(summary));
    advice
}

fn refetch_writes(summary: &RouteSummary) -> Option<Advice> {
    let text = format!(
        "This route has written {} in {}, which no person asked for. Pages that write show such \
         a change only after some minutes. To keep refetches out of counters and logs, skip the \
         write if the recorder says that the request is a refetch.",
        code_list(&summary.refetch_writes),
        plural(summary.writing_refetches.total, "refetch", "refetches"),
    );
    (summary.writing_refetches.total > 0).then(|| Advice::new("Writes during refetches", text))
}

/// One line for all of the route's own writes. The first recording of a loop does not know their
/// columns, and the later ones do. So a whole table is named only after several refetches.
fn own_writes(recent: &[&CauseReport], config: &RecordingsConfig) -> Option<Advice> {
    let mut tables = BTreeMap::<&str, BTreeSet<&String>>::new();
    let mut count = 0;
    for CauseReport {
        cause, refetches, ..
    } in recent
    {
        if let (Trigger::OwnWrite, Some(table)) = (cause.trigger, &cause.table) {
            if !cause.columns.is_empty() || refetches.total >= OWN_TABLE_REFETCHES_MIN {
                tables.entry(table).or_default().extend(&cause.columns);
            }
            count += refetches.total;
        }
    }
    let tables = tables.into_iter();
    let entries = tables.flat_map(|(table, columns)| ignore_entries(table, columns));
    let entries = Vec::from_iter(entries);
    let text = format!(
        "Changes to tables that this route itself writes have caused {}. Skip such a write when \
         the request has the header `Tidings-Refetch`. Or, if no page must show changes to {}, \
         ignore them in every route. {IGNORE_EFFECT}",
        plural(count, "refetch", "refetches"),
        code_list(&entries),
    );
    (!entries.is_empty()).then(|| Advice {
        fix: ignore_line(&entries, config),
        ..Advice::new("Writes what it reads", text)
    })
}

fn for_cause(report: &CauseReport, is_restless: bool) -> Option<Advice> {
    let cause = &report.cause;
    let table = cause.table.as_deref().unwrap_or_default();
    let is_frequent = is_restless || report.refetches.recent >= FREQUENT_REFETCHES_MIN;
    let count = plural(report.refetches.total, "refetch", "refetches");
    let (title, text) = match cause.trigger {
        Trigger::NoOldValues if cause.old_values_sql.is_some() => (
            "Old values are missing",
            format!(
                "Rows of `{table}` were updated or deleted while pages loaded, and Postgres sent \
                 only their keys. Old values would have saved up to {count}. {OLD_VALUES_EFFECT}"
            ),
        ),
        Trigger::WriteDuringRequest if is_frequent && cause.is_needless => {
            ("Other rows reach a result", needless_writes(cause, &count))
        }
        Trigger::CoarseWrite => ("Rows cannot be compared", coarse_writes(report, &count)),
        Trigger::Poll => ("Results are polled", polls(&count)),
        Trigger::RewrittenRow if is_frequent => (
            "Rows are rewritten quickly",
            format!(
                "A row of `{table}` was written several times while pages loaded, and SQLite does \
                 not report the values in between. That has caused {count}. Write such a row less \
                 often, or move its busy columns to a table that this route does not read."
            ),
        ),
        Trigger::LongWindow if is_frequent => (
            "Too many writes while pages load",
            format!(
                "`{table}` had too many changes between a request's start and its page's \
                 subscription to examine them all, which has caused {count}. Make the request \
                 faster, or run bulk writes when few pages are opened."
            ),
        ),
        Trigger::Limit => (
            "A limit was reached",
            format!(
                "The server had no room for the recording, which has caused {count}. Raise \
                 `limits.queries.results`, or `limits.memory_bytes` if the overview reports that \
                 memory is short."
            ),
        ),
        Trigger::Failure => (
            "Reads have failed",
            format!(
                "A statement could not be planned or read, which has caused {count}. The overview \
                 reports an unavailable database, and the server's log other errors."
            ),
        ),
        _ => return None,
    };
    Some(Advice {
        fix: cause.old_values_sql.clone(),
        statement: report.statement.clone(),
        ..Advice::new(title, text)
    })
}

fn needless_writes(cause: &Cause, count: &str) -> String {
    let table = cause.table.as_deref().unwrap_or_default();
    let text = format!(
        "While pages loaded, writes to `{table}` reached a result in which no change was found, \
         which has caused {count}. That is usual for a statement that no equality narrows on \
         `{table}`, or that depends on more than 2,000,000 of its rows. Have it read fewer rows."
    );
    match cause.old_values_sql {
        Some(_) => format!("{text} For the latter, old values are enough. {OLD_VALUES_EFFECT}"),
        None => text,
    }
}

fn polls(count: &str) -> String {
    format!(
        "Polls have caused {count}. A change to a polled table waits for up to \
         `database.poll_interval`. A page also refetches after the first poll of a result, and \
         from time to time if its rows cannot be compared. The causes are listed below, each with \
         its fix."
    )
}

fn coarse_writes(report: &CauseReport, count: &str) -> String {
    let table = report.cause.table.as_deref().unwrap_or_default();
    if report.statement.is_none() {
        return format!(
            "Every write to `{table}` signals these pages, which has caused {count}. The \
             statements that are followed by their tables are listed below, each with its fix."
        );
    }
    format!(
        "Writes to `{table}` have caused {count}, although the result of this statement may have \
         stayed the same. If it is listed below, apply the fix there. Otherwise it has \
         failed, has recently been slow, or lacks a unique order. With fewer rows of \
         `{table}` to read, Tidings could compare those instead."
    )
}

/// One setting for the needless columns of these routes. That is the pages' word, and another page
/// of a route can show them, so the operator decides.
pub(super) fn needless_refetches<'a>(
    routes: impl IntoIterator<Item = (&'a str, &'a [CauseReport])>,
    config: &RecordingsConfig,
) -> Option<Advice> {
    let mut entries = Vec::new();
    let mut counts = BTreeMap::<String, u64>::new();
    // A final `*` would extend an entry to other routes.
    let is_exact = |route: &str| route != OTHER_ROUTES && !route.ends_with('*');
    for (route, causes) in routes.into_iter().filter(|(route, _)| is_exact(route)) {
        let ignored = ignored_in_route(&config.ignore, route);
        for (column, count) in needless::columns(causes) {
            if !config.ignore.contains(&column) && !ignored.contains(&column.as_str()) {
                entries.push(format!("{column} in {route}"));
                *counts.entry(column).or_default() += count;
            }
        }
    }
    let counts = counts.iter();
    let columns = Vec::from_iter(counts.map(|(column, count)| format!("`{column}` ({count})")));
    let text = format!(
        "Pages report that refetches for these columns have changed nothing: {}. A page that \
         nobody has opened can still show one, so remove each entry whose route shows its column. \
         {IGNORE_EFFECT}",
        columns.join(", "),
    );
    Some(Advice {
        fix: Some(ignore_line(&entries, config)?),
        ..Advice::new("Needless refetches", text)
    })
}

fn delays(summary: &RouteSummary, config: &RecordingsConfig) -> Option<Advice> {
    let text = format!(
        "In the last five minutes, {} waited {:.1} s on average, because the refetches of all \
         routes may take only {} s of the application's time per second. If it has room for more, \
         raise `recordings.refetch_budget`. Otherwise make the busiest routes faster, or their \
         refetches rarer.",
        plural(summary.delayed.recent, "refetch", "refetches"),
        summary.mean_delay_seconds,
        config.refetch_budget,
    );
    (summary.delayed.recent > 0).then(|| Advice::new("Delayed by the budget", text))
}

fn unsignalled_changes(summary: &RouteSummary) -> Option<Advice> {
    let text = format!(
        "{} found a change that no recorded statement has shown. If it comes from tables of this \
         database, as through a cache, name them to have it shown at once. If it comes from the \
         clock or another service, it is shown within `verify_after`, or within five minutes if \
         every response differs.",
        plural(
            summary.unsignalled_changes.total,
            "verification has",
            "verifications have"
        ),
    );
    let name = serde_json::Value::from(&*summary.name);
    summary.has_unsignalled_changes.then(|| Advice {
        fix: Some(format!(
            "[[recordings.routes]]\nname = {name}\nfollow = [\"TABLE\"]"
        )),
        ..Advice::new("Changes without a signal", text)
    })
}

fn proxy_cache(summary: &RouteSummary) -> Option<Advice> {
    let text = format!(
        "A cache that refetches do not renew, such as a proxy's, serves this route. In the last \
         five minutes, its viewers have caused {} of a page that was already rendered, and have \
         got an outdated page again {}. Stop caching the route, or set this in tidings.toml, \
         with `off` for no notice either:",
        plural(summary.repeated_renders.recent, "render", "renders"),
        plural(summary.cached.recent, "time", "times"),
    );
    (summary.repeated_renders.recent + summary.cached.recent > 0).then(|| Advice {
        fix: Some(notify_lines(&summary.name)),
        ..Advice::new("Behind a cache", text)
    })
}

/// The entry that stops the refetches of `route`.
pub(super) fn notify_lines(route: &str) -> String {
    let name = serde_json::Value::from(route);
    format!("[[recordings.routes]]\nname = {name}\nmode = \"notify\"")
}

fn cache_hits(summary: &RouteSummary) -> Option<Advice> {
    let text = format!(
        "In the last five minutes, requests had {} in a page or fragment cache. The statements \
         behind a hit are not recorded, so their changes show only with the page's next \
         verification. Name their tables in the recording's `tables` (with the recorder's \
         `follow`), or stop caching that part.",
        plural(summary.cache_hits.recent, "hit", "hits"),
    );
    (summary.cache_hits.recent > 0).then(|| Advice::new("A cache hides statements", text))
}

/// The entries of `recordings.ignore` for these columns or, without any, for the whole table.
fn ignore_entries<'a>(table: &str, columns: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let columns = columns.into_iter();
    let mut entries = Vec::from_iter(columns.map(|column| format!("{table}.{column}")));
    if entries.is_empty() {
        entries.push(table.to_owned());
    }
    entries
}

fn ignore_line(entries: &[String], config: &RecordingsConfig) -> Option<String> {
    list_line("ignore", &config.ignore, entries)
}

/// The `present` setting with `entries` added, or `None` if it has them all.
pub(super) fn list_line(key: &str, present: &[String], entries: &[String]) -> Option<String> {
    let added = Vec::from_iter(entries.iter().filter(|entry| !present.contains(entry)));
    if added.is_empty() {
        return None;
    }
    // TOML has the escapes of JSON.
    let all = present.iter().chain(added);
    let all = all.map(|entry| serde_json::Value::from(entry.as_str()).to_string());
    let all = Vec::from_iter(all);
    Some(match all.len() {
        ..=2 => format!("{key} = [{}]", all.join(", ")),
        _ => format!("{key} = [\n  {},\n]", all.join(",\n  ")),
    })
}

pub(super) fn code_list(names: &[String]) -> String {
    format!("`{}`", names.join("`, `").replace(char::is_control, " "))
}

fn plural(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}
