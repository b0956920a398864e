//! The tables of `docs/metrics.md` are generated from what running servers export.

use std::collections::{BTreeMap, BTreeSet};

use testkit::manual::assert_tables;
use testkit::postgres::Cluster as Postgres;
use testkit::process::{ServerProcess, free_tcp_port, wait_for};

use super::{BINARY, Cluster};
use crate::relay::relay;

/// The labels of metrics that have no series until their first use.
const LATE_LABELS: &[(&str, &[&str])] = &[
    ("tidings_bus_storage_bytes", &["scope"]),
    ("tidings_bus_storage_limit_bytes", &["scope"]),
    ("tidings_query_table_reads", &["query", "table"]),
    ("tidings_query_wide_commits", &["query", "table"]),
    (
        "tidings_webhook_last_error_timestamp_seconds",
        &["cause", "webhook"],
    ),
];

#[derive(Default)]
struct Metric {
    help: String,
    is_counter: bool,
    labels: BTreeSet<String>,
}

#[test]
fn the_manual_lists_exactly_the_metrics_that_servers_export() {
    testkit::needs!("nats", "postgres");
    let postgres = Postgres::start();
    postgres.sql("create table notes (id int primary key)");
    let url = postgres.url();
    let unused = free_tcp_port();
    let secret = format!("whsec_{}", "A".repeat(32));
    let cluster = Cluster::new(&format!(
        "database.url = {url:?}
         auth.session = {{ url = 'http://{unused}/me', cookies = ['session'] }}
         holds = {{ publish_listen = 'off', notify_url = {url:?} }}
         proxy = {{ listen = '127.0.0.1:0', to = ['http://{unused}'] }}
         pusher.shop = {{ id = '1', key = 'key', secret = 'secret' }}
         queries.notes = {{ sql = 'select id from notes', policy = 'true' }}
         recordings.tables = ['notes']
         webhooks.idle = {{ scope = 'events:idle', url = 'http://{unused}', secret = '{secret}' }}"
    ));
    let node = cluster.node_with("node", &[], &[]);
    let directory = cluster.directory.path();
    let origin = ServerProcess::start(BINARY, &directory.join("origin"), &["--dev"]);
    let flags = ["--upstream", &origin.url(), "--dev"];
    let mut relay = relay(&directory.join("relay"), &flags);
    relay.wait_until_ready();
    // The counters of requests are exported once there has been one.
    wait_for("both kinds of request", || {
        origin.web("GET", "/v1/whoami", "", "").unwrap();
        relay.web("GET", "/v1/documents/a.md", "", "").unwrap();
        let text = origin.admin_get("/metrics").unwrap().1;
        text.contains("tidings_mark_requests") && text.contains("tidings_web_requests")
    });

    let mut metrics = BTreeMap::new();
    for server in [&node, &origin, &relay] {
        parse(&server.admin_get("/metrics").unwrap().1, &mut metrics);
    }
    for &(name, labels) in LATE_LABELS {
        let metric = metrics.get_mut(name).expect(name);
        metric
            .labels
            .extend(labels.iter().map(|&label| label.to_owned()));
    }
    let rows = metrics
        .iter()
        .map(|(name, metric)| (table_of(name), row(name, metric)));
    assert_tables("metrics.md", &["Metric", "Description"], rows.collect());
}

/// Adds the metrics of an OpenMetrics text, in which `# HELP` starts each one.
fn parse(text: &str, metrics: &mut BTreeMap<String, Metric>) {
    for block in text.split("# HELP ").skip(1) {
        let mut lines = block.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let metric = metrics.entry(name.to_owned()).or_default();
        metric.help = help.to_owned();
        metric.is_counter = lines.next().unwrap().ends_with(" counter");
        for (_, pairs) in lines.filter_map(|sample| sample.split_once('{')) {
            let pairs = pairs.split("\",").filter_map(|pair| pair.split_once('='));
            let labels = pairs.map(|(label, _)| label.to_owned());
            metric.labels.extend(labels);
        }
    }
}

fn table_of(name: &str) -> &str {
    match name.split('_').nth(1).unwrap() {
        "auth" | "certificate" | "login" | "memory" => "process",
        "database" | "shapes" => "queries",
        "feed" | "journal" => "documents",
        "proxy" => "holds",
        "search" => "library",
        "warning" => "ready",
        prefix => prefix,
    }
}

fn row(name: &str, metric: &Metric) -> Vec<String> {
    let suffix = if metric.is_counter { "_total" } else { "" };
    let labels = Vec::from_iter(metric.labels.iter().map(String::as_str)).join(",");
    let series = if labels.is_empty() {
        format!("`{name}{suffix}`")
    } else {
        format!("`{name}{suffix}{{{labels}}}`")
    };
    vec![series, metric.help.clone()]
}
