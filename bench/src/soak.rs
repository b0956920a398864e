//! Client churn on two servers: one with all five sources over TLS, and one with the tracker on
//! Postgres. `bench/README.md` describes the method.

pub(crate) mod chart;
mod connection;
pub(crate) mod resources;
mod subscriber;
mod writer;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::fs;
use std::future::{Ready, ready};
use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context;
use hyper::body::Incoming;
use hyper::{Request, Response, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use testkit::process::{ServerProcess, free_tcp_port};
use tokio::net::TcpListener;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::Instant;

use self::connection::Connector;
use crate::queries::fixture::{Engine, Fixture};
use crate::queries::joins::soak::Soak;
use crate::report::{Figure, Section};

/// The retention settings. Each is reached within ten minutes.
const RETENTION: [(&str, u32); 7] = [
    ("channels.room.history", 8),
    ("limits.channels.histories", 200),
    ("limits.channels.history_bytes", 16 << 20),
    ("holds.replay_frames", 8),
    ("holds.replay_channels", 200),
    ("holds.journal_bytes", 16 << 20),
    ("documents.ring_len", 1024),
];

const SUBSCRIBERS: usize = 400;

/// The topics of each source that get writes. Every second, a new one replaces the oldest.
const ACTIVE_TOPICS: u64 = 50;

/// Queries and documents reuse this many topics, because each distinct one stays on disk.
const REUSED_TOPICS: u64 = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Source {
    Queries,
    Events,
    Channels,
    Holds,
    Documents,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Topic {
    source: Source,
    id: u64,
}

/// The writes to one topic, which are numbered from 1.
#[derive(Clone, Copy, Default)]
struct Writes {
    started: u64,
    acknowledged: u64,
}

#[derive(Default)]
struct Totals {
    deliveries: Cell<u64>,
    connections: Cell<u64>,
    resumes: Cell<u64>,
    gaps: Cell<u64>,
}

/// What the writers and subscribers share.
struct Run {
    server: ServerProcess,
    proxy: SocketAddr,
    connector: Connector,
    fixture: Fixture,
    start: Instant,
    duration: Duration,
    writes: RefCell<HashMap<Topic, Writes>>,
    totals: Totals,
}

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let duration = match std::env::var("TIDINGS_SOAK_MINUTES") {
        _ if is_quick => Duration::from_secs(6),
        Ok(minutes) => Duration::from_mins(minutes.parse().context("TIDINGS_SOAK_MINUTES")?),
        Err(_) => Duration::from_mins(30),
    };
    let backend = TcpListener::bind("127.0.0.1:0").await?;
    let (tracker, mut tracker_writes) = Soak::start(binary, is_quick).await?;
    let tracker = Rc::new(tracker);
    let run = Rc::new(Run::start(binary, backend.local_addr()?, duration).await?);
    let load = async {
        let mut tasks = JoinSet::new();
        for source in Source::ALL {
            for lane in 0..writer::LANES {
                tasks.spawn_local(writer::write(run.clone(), source, lane));
            }
        }
        for source in Source::ALL.into_iter().cycle().take(SUBSCRIBERS) {
            tasks.spawn_local(subscriber::churn(run.clone(), source));
        }
        while let Some(outcome) = tasks.join_next().await {
            outcome??;
        }
        anyhow::Ok(())
    };
    let (local, holding) = (LocalSet::new(), tokio::spawn(hold_requests(backend)));
    let loads = async { tokio::try_join!(load, tracker.run(&mut tracker_writes, run.end())) };
    let sampling = resources::sample(&run, &tracker.server);
    let outcome = tokio::try_join!(local.run_until(loads), sampling);
    holding.abort();
    for server in [&run.server, &tracker.server] {
        testkit::server_log::assert_quiet(&server.log(), &[" WARN "]);
    }
    let mut figures = run.figures();
    figures.extend(tracker.figures());
    figures.extend(outcome.with_context(|| tracker.server.log())?.1);
    Ok(Section {
        title: "Soak: five sources, and the tracker, with client churn",
        file: "soak",
        figures,
    })
}

/// A random number in `0..below`.
pub(crate) fn random(below: u64) -> u64 {
    RandomState::new().hash_one(()) % below
}

/// A backend that holds each request on the channel that its path names.
async fn hold_requests(listener: TcpListener) {
    while let Ok((socket, _)) = listener.accept().await {
        let (socket, service) = (TokioIo::new(socket), service_fn(hold));
        tokio::spawn(http1::Builder::new().serve_connection(socket, service));
    }
}

fn hold(request: Request<Incoming>) -> Ready<hyper::http::Result<Response<String>>> {
    let (head, _) = request.into_parts();
    let response = Response::builder()
        .header("m0-hold", "stream")
        .header("m0-channel", head.uri.path().trim_start_matches('/'));
    ready(response.body(String::new()))
}

impl Run {
    async fn start(binary: &Path, backend: SocketAddr, duration: Duration) -> anyhow::Result<Self> {
        let fixture = Fixture::new(Engine::Sqlite, REUSED_TOPICS as u32).await?;
        let [config, data] = ["tidings.toml", "data"].map(|it| fixture.directory.path().join(it));
        let retention = RETENTION.map(|(key, value)| format!("{key} = {value}\n"));
        let proxy = free_tcp_port();
        let settings = format!(
            "serve.tls = true\nholds.publish_listen = 'off'\n\
             proxy = {{ tls = true, listen = '{proxy}', to = ['http://{backend}'] }}\n\
             channels.room.params.id = 'int'\nchannels.room.policy = 'true'\n\
             channels.room.events = ['word']\nchannels.room.presence = true\n{}{}",
            retention.concat(),
            fixture.settings()
        );
        fs::write(&config, settings)?;
        let flags = ["--dev", "--config", &config.to_string_lossy()];
        Ok(Self {
            server: ServerProcess::start(&binary.to_string_lossy(), &data, &flags),
            proxy,
            connector: Connector::new(&data.join(".tidings/cert.pem"))?,
            fixture,
            start: Instant::now(),
            duration,
            writes: RefCell::default(),
            totals: Totals::default(),
        })
    }

    fn end(&self) -> Instant {
        self.start + self.duration
    }

    fn writes(&self, topic: Topic) -> Writes {
        let writes = self.writes.borrow();
        writes.get(&topic).copied().unwrap_or_default()
    }

    fn figures(&self) -> Vec<Figure> {
        let (totals, writes) = (&self.totals, self.writes.borrow());
        let counts = [
            ("writes", writes.values().map(|it| it.acknowledged).sum()),
            ("deliveries", totals.deliveries.get()),
            ("connections", totals.connections.get()),
            ("resumes", totals.resumes.get()),
            ("gaps", totals.gaps.get()),
        ];
        let cpu = self.server.usage().cpu;
        let cpu = cpu.div_duration_f64(self.start.elapsed());
        let mut figures = vec![
            Figure::new("duration", "min", self.duration.as_secs_f64() / 60.0),
            Figure::new("server CPU, of one core", "%", 100.0 * cpu),
        ];
        figures.extend(counts.map(|(name, count)| Figure::new(name, "", count as f64)));
        figures
    }
}

impl Source {
    const ALL: [Self; 5] = [
        Self::Queries,
        Self::Events,
        Self::Channels,
        Self::Holds,
        Self::Documents,
    ];

    /// The topic that becomes active as the `index`th.
    const fn topic(self, index: u64) -> Topic {
        let id = match self {
            Self::Queries | Self::Documents => index % REUSED_TOPICS,
            Self::Events | Self::Channels | Self::Holds => index,
        };
        Topic { source: self, id }
    }
}

impl Topic {
    fn scope(self) -> String {
        let id = self.id;
        match self.source {
            Source::Queries => format!("query:todos?list={id}"),
            Source::Events => format!("events:acme/orders/{id}"),
            Source::Channels => format!("channel:room?id={id}"),
            Source::Holds => format!("hold:{id}"),
            Source::Documents => format!("doc:/notes/{id}.md"),
        }
    }
}
