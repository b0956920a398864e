//! The latency and load harness, run as `cargo xtask bench`.
//!
//! Each part starts the built server on loopback, loads it, and returns figures, which [`runner`]
//! stores in `results.jsonl`. [`page`] renders the benchmark page from that file alone. Peers and
//! floors are measured in the same run, because absolute figures depend on the machine.

mod answers;
mod bare;
mod bare_http;
mod blaster;
mod browser;
mod browsing;
mod clock;
mod cluster;
mod comeback;
mod compare;
mod crowd;
mod documents;
mod events;
mod floor;
mod forward;
mod herd;
mod load;
mod origin;
mod page;
mod peers;
mod plot;
mod provenance;
mod push;
mod pusher;
mod queries;
mod recovery;
mod report;
mod results;
mod resuming_socket;
mod runner;
mod scenario;
mod script;
mod soak;
mod spread;
mod tls;
mod tls_restart;
mod tongue;
mod topics;
mod veil;
mod web;

use std::path::PathBuf;

use anyhow::Context;
use clap::{Parser, ValueEnum};
use mimalloc::MiMalloc;

use crate::queries::fixture::Engine;
use crate::queries::joins::untidy::Scenario;
use crate::report::Section;
use crate::scenario::Extent;

/// Measures the built server beside the machine's floors.
#[derive(Debug, Parser)]
struct Arguments {
    /// The server to measure.
    #[arg(long, default_value_os_t = target_dir().join("release/tidings"))]
    binary: PathBuf,
    /// Another build of the server, for `browsing`, `compare`, `documents`, `orm`, `refetches`
    /// and `untidy`.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Write the results and a preview of the page here, and leave the repository unchanged.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// A short run that only checks the harness. `--out` defaults to `target/bench-quick`.
    #[arg(long)]
    quick: bool,
    /// Measure nothing, and render the page from the stored results.
    #[arg(long, conflicts_with = "parts")]
    render: bool,
    /// End a part that takes longer than this, and continue with the next.
    #[arg(long, value_name = "SECONDS")]
    part_timeout: Option<u64>,
    /// Measure this part in this process, and write its figures to `--child-output`.
    #[arg(long, hide = true)]
    child: Option<Part>,
    #[arg(long, hide = true)]
    child_output: Option<PathBuf>,
    /// Be the bare server of the fan-out's floor, with its files in this directory.
    #[arg(long, hide = true)]
    bare: Option<PathBuf>,
    /// Run these parts alone.
    parts: Vec<Part>,
}

/// Cargo's target directory.
fn target_dir() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| "target".into(), PathBuf::from)
}

/// What can be measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Every part that the benchmark page shows, except `soak`.
    All,
    /// A language model's answers: delay, CPU beside `resumable-stream`, faults and expiry.
    Answers,
    /// Views, idle pages, crowds and locks, in a Django application with the default settings.
    Browsing,
    /// Every `cluster-*` part, and `relay`.
    Cluster,
    /// Appends on three JetStream replicas, beside one message per append.
    ClusterAppend,
    /// Channels over three nodes, beside Centrifugo with its NATS broker.
    ClusterChannels,
    /// 30,000 sockets on three nodes, of which one is killed.
    ClusterFailover,
    /// A write on one node to a subscriber on another, for each source.
    ClusterLatency,
    /// Ten thousand held streams whose server is killed; runs when it is named.
    Comeback,
    /// Fan-out CPU and idle memory against `--baseline`; not run by default.
    Compare,
    /// 100 starts of a node with an empty disk, beside a damaged NATS server.
    DamagedReplica,
    /// Publish latency, and the import and memory of 50,000 documents.
    Documents,
    /// Every `endpoints-*` part: the tracker as ordinary endpoints, with recordings.
    Endpoints,
    /// What a view and its first subscription cost Postgres.
    EndpointsCost,
    /// Requests, latency and CPU for 1,000 users, beside polling and `NOTIFY`.
    EndpointsLoad,
    /// The memory of 15,000 open pages.
    EndpointsMemory,
    /// The requests that opening a page takes under writes to other rows.
    EndpointsOpen,
    /// One write that 1,000 slow pages show, and then `kill -9`.
    EndpointsStampede,
    /// Appends to the event log over HTTP, beside Postgres and JetStream.
    EventsAppend,
    /// The event log in process, with up to ten million aggregates.
    EventsEmbedded,
    /// The time from an append to its notification, with 10,000 watchers.
    EventsWatch,
    Latency,
    FanOut,
    /// Streams that are held for a back end.
    Holds,
    /// 50,000 TLS clients whose three servers are killed, beside bare servers.
    Herd,
    /// One change in a joined result of 10,000 rows, beside one of 50.
    LargeResult,
    /// Edits between browsers, shared renders, and pages of 50,000 documents.
    Library,
    /// A live page's update beside Idiomorph, and the cost of its loader.
    LivePage,
    Memory,
    /// The application of `browsing` on MySQL and MariaDB, beside Postgres.
    Mysql,
    /// Long lists, new forms, a migration and other tenants' writes, with the SQL of ORMs.
    Orm,
    /// Other servers beside ours; takes long, so it runs when it is named.
    Peers,
    /// A synchronous back end behind nginx and behind ours; runs when it is named.
    Proxy,
    /// Pusher's protocol: fan-out and triggers beside Sockudo, and faults in a cluster.
    Pusher,
    /// Commit-to-client latency, CPU and memory of live queries, beside Zero.
    QueryLatency,
    /// Changes per second and memory with up to 100,000 live results.
    QueryMatcher,
    /// Torn renders and latency of a board whose cards move, beside `grouped: false`.
    QueryMoves,
    /// Postgres replication throughput, beside `pg_recvlogical`.
    QueryReplication,
    /// 10,000 query subscribers whose server is killed.
    QueryRestart,
    /// Peak memory during a transaction of a million rows.
    QueryTransaction,
    /// A patch in 20,000 rows, and the size of a compressed snapshot, in a browser.
    Client,
    /// Restoring 10,000 stored rows in a browser.
    Restore,
    /// The greediest caller of each source beside an ordinary one, and a failover of Postgres.
    Limits,
    /// The time that a recorder adds to a request, in Django, Express, Rails and Laravel.
    Recorders,
    /// `restart-memory`, `retention`, `webhook-failover` and `damaged-replica`.
    Recovery,
    /// The peak memory of a restart beside that of the running server, for each source.
    RestartMemory,
    /// What remains of expired appends, in the event log and in a document's versions.
    Retention,
    /// Views that write, a slow tenant, hidden tabs and the off switch, in a Django application.
    Refetches,
    /// Up to 100,000 watches on a relay.
    Relay,
    /// A multi-tenant shop with the SQL of ORMs: 1,000 users, 100 commits per second.
    Shop,
    /// All five sources and the tracker for 30 minutes: silent misses, memory and disk use.
    Soak,
    /// What the triggers add to the CPU time of a SQLite writer.
    SqliteWriter,
    Suspended,
    Throughput,
    /// Fan-out with and without TLS, beside Bun.
    Tls,
    /// 15,000 TLS clients whose server is killed, and a burst of 8,000 connections.
    TlsRestart,
    /// Publishes to 10,000 topics with one subscriber each, beside Centrifugo.
    Topics,
    /// An issue tracker with joins and aggregates: 100 users, beside Zero.
    Tracker,
    /// `tracker` without Zero.
    TrackerAlone,
    /// The tracker written in Drizzle, beside the declared one.
    TrackerDrizzle,
    /// Renaming a label that 2,000 boards show.
    TrackerLabel,
    /// The tracker with 5,000 users and 300 commits per second.
    TrackerLoad,
    /// Database reads per commit with 100 and 2,000 users.
    TrackerReads,
    /// The recovery of `tracker-load` after the server is killed.
    TrackerRestart,
    /// `tracker-reads`, `tracker-load`, `tracker-restart` and `tracker-label`.
    TrackerScale,
    /// `tracker` beside Skip.
    TrackerSkip,
    /// Every `untidy-*` part, and `sqlite-writer`: a large database with uneven tenants.
    Untidy,
    /// An update of 1,000,000 rows that pages depend on, in one transaction.
    UntidyBackfill,
    /// Slow reports within `read_budget`.
    UntidyBudget,
    /// An insert of 1,000,000 rows that nobody watches, in one transaction.
    UntidyBulk,
    /// Fast joins and migrations beside more slow reports than connections.
    UntidyReports,
    /// `untidy-tenants` on SQLite.
    UntidySqlite,
    /// A start during an open write transaction.
    UntidyStart,
    /// The reads that writes to other tenants cause, on Postgres.
    UntidyTenants,
    /// Up to 5,000 changed results per second.
    UntidyThroughput,
    Web,
    /// The latency and throughput of a webhook, beside an NDJSON watch.
    Webhook,
    /// The time until a webhook continues after its node has lost the database.
    WebhookFailover,
}

impl Part {
    /// What is measured if nothing is named.
    const USUAL: [Self; 7] = [
        Self::Latency,
        Self::FanOut,
        Self::Memory,
        Self::Suspended,
        Self::Throughput,
        Self::Web,
        Self::Holds,
    ];

    /// The members of `all`, most important first.
    const PAGE: &str = "endpoints-load endpoints-open endpoints-cost endpoints-stampede \
        endpoints-memory recorders browsing refetches mysql tracker tracker-reads tracker-load \
        tracker-restart tracker-label shop untidy tracker-skip \
        tracker-drizzle orm large-result tls documents topics tls-restart query-latency \
        events-append query-restart events-watch latency cluster-latency cluster-failover \
        cluster-append query-matcher comeback proxy throughput library restore client live-page \
        query-replication query-moves peers events-embedded cluster-channels fan-out relay \
        webhook answers pusher herd recovery limits";

    /// The parts that its name selects.
    fn members(self) -> Vec<Self> {
        match self {
            Self::All => {
                let names = Self::PAGE.split(' ');
                let parts = names.flat_map(|name| Self::from_str(name, false));
                parts.flat_map(Self::members).collect()
            }
            Self::Cluster => vec![
                Self::ClusterLatency,
                Self::ClusterChannels,
                Self::ClusterAppend,
                Self::Relay,
                Self::ClusterFailover,
            ],
            Self::Endpoints => vec![
                Self::EndpointsLoad,
                Self::EndpointsOpen,
                Self::EndpointsCost,
                Self::EndpointsStampede,
                Self::EndpointsMemory,
            ],
            Self::Recovery => vec![
                Self::RestartMemory,
                Self::Retention,
                Self::WebhookFailover,
                Self::DamagedReplica,
            ],
            Self::TrackerScale => vec![
                Self::TrackerReads,
                Self::TrackerLoad,
                Self::TrackerRestart,
                Self::TrackerLabel,
            ],
            Self::Untidy => vec![
                Self::UntidyThroughput,
                Self::UntidyStart,
                Self::UntidyBulk,
                Self::UntidyBackfill,
                Self::UntidyTenants,
                Self::UntidySqlite,
                Self::UntidyReports,
                Self::UntidyBudget,
                Self::SqliteWriter,
            ],
            part => vec![part],
        }
    }

    /// Its name on the command line.
    fn name(self) -> String {
        let value = self.to_possible_value().expect("no variant is skipped");
        value.get_name().to_owned()
    }
}

/// The server's, so that the bare server differs from it in nothing but what it does.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> anyhow::Result<()> {
    // Benchmarks overload servers on purpose.
    testkit::server_log::disable_automatic_check();
    // The same program is the processes that load a server.
    let mut arguments = std::env::args().skip(1);
    match arguments.next().as_deref() {
        Some("bare-http2") => {
            let options = Parser::parse_from(std::env::args().skip(1));
            return runtime()?.block_on(tls::bare_http2::serve(options));
        }
        Some("bare-proxy") => {
            let options = Parser::parse_from(std::env::args().skip(1));
            return runtime()?.block_on(forward::bare::serve(options));
        }
        Some("blaster") => return blaster::blast(&Parser::parse_from(std::env::args().skip(1))),
        Some("cluster-clients") => {
            let clients = Parser::parse_from(std::env::args().skip(1));
            return on_one_thread(cluster::clients::run(clients));
        }
        Some("crowd") => return crowd::follow(&Parser::parse_from(std::env::args().skip(1))),
        Some("events-trial") => {
            let trial = Parser::parse_from(std::env::args().skip(1));
            return runtime()?.block_on(events::embedded::run_trial(trial));
        }
        Some("flock") => {
            let flocking = Parser::parse_from(std::env::args().skip(1));
            return runtime()?.block_on(herd::flock(flocking));
        }
        Some("matcher-trial") => {
            let trial = Parser::parse_from(std::env::args().skip(1));
            return runtime()?.block_on(queries::matcher::run_trial(trial));
        }
        Some("topics-load") => {
            return topics::load::run(Parser::parse_from(std::env::args().skip(1)));
        }
        _ => {}
    }
    let arguments = Arguments::parse();
    if let Some(directory) = &arguments.bare {
        return runtime()?.block_on(bare::serve(directory));
    }
    match (arguments.child, &arguments.child_output) {
        (Some(part), Some(output)) => {
            let section = runtime()?.block_on(measure(part, &arguments))?;
            section.print();
            results::write_figures(output, &section)
        }
        _ => runner::run(&arguments),
    }
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
}

/// Runs a load generator that must not take more than one core from the server.
fn on_one_thread<T>(load: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::task::block_in_place(|| {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        tokio::task::LocalSet::new().block_on(&builder.enable_all().build()?, load)
    })
}

async fn measure(part: Part, arguments: &Arguments) -> anyhow::Result<Section> {
    let (binary, is_quick) = (&arguments.binary, arguments.quick);
    let extent = if is_quick {
        Extent::QUICK
    } else {
        Extent::WHOLE
    };
    let progress: &dyn Fn(&str) = &|text| eprintln!("  {text}");
    let section = match part {
        Part::Answers => on_one_thread(answers::measure(binary, is_quick))?,
        Part::Browsing => browsing::browsing(arguments)?,
        Part::Client => browser::client(binary, is_quick)?,
        Part::ClusterAppend => {
            on_one_thread(events::append::replicated::measure(binary, is_quick))?
        }
        Part::ClusterChannels => cluster::channels::measure(binary, is_quick)?,
        Part::ClusterFailover => cluster::failover::measure(binary, is_quick).await?,
        Part::ClusterLatency => cluster::latency::measure(binary, is_quick).await?,
        Part::Comeback => comeback::comeback(binary, extent.held, progress).await?,
        Part::Compare => {
            let baseline = arguments.baseline.as_ref().context("pass --baseline")?;
            let largest = extent.shapes[extent.shapes.len() - 1];
            compare::compare([binary, baseline], largest, progress)?
        }
        Part::DamagedReplica => recovery::damaged_replica::measure(binary, is_quick).await?,
        Part::Documents => documents::measure(binary, arguments.baseline.as_deref(), is_quick)?,
        Part::EventsAppend => on_one_thread(events::append::measure(binary, is_quick))?,
        Part::EventsEmbedded => events::embedded::measure(is_quick)?,
        Part::EventsWatch => on_one_thread(events::watch::measure(binary, is_quick))?,
        Part::Latency => scenario::latency(binary, extent).await?,
        Part::FanOut => scenario::fan_out(binary, extent, progress).await?,
        Part::Herd => tls_restart::three_nodes(binary, extent.herd)?,
        Part::Holds => web::holds(binary, extent.shapes, progress)?,
        Part::Library => browser::library(binary, is_quick)?,
        Part::LivePage => browser::live_page(binary, is_quick)?,
        Part::Memory => scenario::memory(binary, extent).await?,
        Part::Mysql => browsing::mysql(arguments)?,
        Part::Peers => peers::measure(binary, is_quick, progress)?,
        Part::Proxy => forward::forward(binary, extent.turns, progress).await?,
        Part::Pusher => pusher::measure(binary, is_quick)?,
        Part::QueryLatency => queries::latency::measure(binary, is_quick, progress).await?,
        Part::QueryMatcher => queries::matcher::measure(is_quick)?,
        Part::QueryMoves => queries::moves::measure(binary, is_quick).await?,
        Part::QueryReplication => queries::replication::measure(binary, is_quick).await?,
        Part::QueryRestart => queries::restart::measure(binary, is_quick).await?,
        Part::QueryTransaction => queries::transaction::measure(binary, is_quick).await?,
        Part::Limits => browsing::limits(arguments)?,
        Part::Recorders => browsing::recorders(arguments)?,
        Part::Refetches => browsing::refetches(arguments)?,
        Part::RestartMemory => recovery::restart_memory::measure(binary, is_quick).await?,
        Part::Retention => recovery::retention::measure(binary, is_quick).await?,
        Part::Restore => browser::restore(binary, is_quick)?,
        Part::Relay => scenario::relay::measure(binary, extent).await?,
        Part::Soak => on_one_thread(soak::measure(binary, is_quick))?,
        Part::SqliteWriter => queries::triggers::measure(binary, is_quick).await?,
        Part::Suspended => scenario::suspended(binary, extent).await?,
        Part::Throughput => scenario::throughput(binary, extent).await?,
        Part::Tls => tls::measure(binary, is_quick, progress)?,
        Part::TlsRestart => tls_restart::measure(binary, is_quick).await?,
        Part::Topics => topics::measure(binary, is_quick)?,
        Part::Web => web::web(binary, extent.shapes, progress)?,
        Part::Webhook => on_one_thread(events::webhook::measure(binary, is_quick))?,
        Part::WebhookFailover => recovery::webhook_failover::measure(binary, is_quick).await?,
        _ => measure_joins(part, arguments)?,
    };
    Ok(section)
}

/// The parts that run on the workloads of `bench/workloads`.
fn measure_joins(part: Part, arguments: &Arguments) -> anyhow::Result<Section> {
    let joins = queries::joins::Joins {
        binary: &arguments.binary,
        is_quick: arguments.quick,
    };
    let untidy = |scenario| on_one_thread(joins.untidy(scenario, arguments.baseline.as_deref()));
    match part {
        Part::EndpointsCost => on_one_thread(joins.endpoints_cost()),
        Part::EndpointsLoad => on_one_thread(joins.endpoints_load()),
        Part::EndpointsMemory => on_one_thread(joins.endpoints_memory()),
        Part::EndpointsOpen => on_one_thread(joins.endpoints_open()),
        Part::EndpointsStampede => on_one_thread(joins.endpoints_stampede()),
        Part::LargeResult => on_one_thread(joins.large_result()),
        Part::Orm => on_one_thread(joins.orm(arguments.baseline.as_deref())),
        Part::Shop => on_one_thread(joins.shop()),
        Part::Tracker | Part::TrackerAlone => on_one_thread(joins.tracker(part == Part::Tracker)),
        Part::TrackerDrizzle => on_one_thread(joins.tracker_drizzle()),
        Part::TrackerLabel => on_one_thread(joins.tracker_label()),
        Part::TrackerLoad => on_one_thread(joins.tracker_load()),
        Part::TrackerReads => on_one_thread(joins.tracker_reads()),
        Part::TrackerRestart => on_one_thread(joins.tracker_restart()),
        Part::TrackerSkip => on_one_thread(joins.tracker_skip()),
        Part::UntidyBackfill => untidy(Scenario::Backfill),
        Part::UntidyBudget => untidy(Scenario::Budget),
        Part::UntidyBulk => untidy(Scenario::Bulk),
        Part::UntidyReports => untidy(Scenario::Reports),
        Part::UntidySqlite => untidy(Scenario::Tenants(Engine::Sqlite)),
        Part::UntidyStart => untidy(Scenario::Start),
        Part::UntidyTenants => untidy(Scenario::Tenants(Engine::Postgres)),
        Part::UntidyThroughput => untidy(Scenario::Throughput),
        _ => unreachable!("`members` replaces a group, and `measure` has all other parts"),
    }
}
