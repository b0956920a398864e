//! A server with every source, and a uniform way to publish to each.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use auth::{Authority, Files};
use channels::{Declaration, Declarations, Payload, Rule};
use documents::{Change, FileStore, Op};
use events::{Command, Effect, EventLog, Write};
use feed::Feed;
use gate::Certificate;
use prometheus_client::registry::Registry;
use quic::MarkServer;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;
use web::{Config, Limits, OptionalSources, StreamConfig, WebServer, WebTransportConfig};
use wire::{ContentHash, DocPath, Epoch, Seq};

use super::pusher;
use super::ticker::{Tick, Tickers};
use crate::world::{token, within};

/// One scope of each source.
pub(super) fn scopes() -> [&'static str; 5] {
    // A notification has no payload, so a long name has to fill the socket buffers.
    static EVENTS: LazyLock<String> =
        LazyLock::new(|| format!("events:{0}/{0}/{0}", "x".repeat(255)));
    ["doc:/a.md", "channel:room", "hold:x", "ticker:x", &EVENTS]
}

/// How many items each source retains.
pub(super) const RETAINED: usize = 64;

/// The event log retains everything, and cuts off a subscriber that is further behind than this.
pub(super) const PENDING: usize = 3 * RETAINED;

pub(super) struct Server {
    pub(super) addr: SocketAddr,
    pub(super) udp: Option<SocketAddr>,
    pub(super) certificate: Option<Certificate>,
    pub(super) scope: &'static str,
    pub(super) drain: CancellationToken,
    dir: TempDir,
    authority: Authority,
    registry: Registry,
    store: FileStore,
    streams: StreamConfig,
    ticks: Feed<Tick>,
    pub(super) events: Option<EventLog>,
    pub(super) pusher: Option<pusher::App>,
}

impl Server {
    /// The tokens `first` and `second` can subscribe to `scope`, and `weak` cannot.
    pub(super) fn start(
        scope: &'static str,
        is_tls: bool,
        webtransport: Option<WebTransportConfig>,
        limits: Limits,
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = authority(&dir);
        let config = documents::Config {
            ring_len: RETAINED,
            ..Default::default()
        };
        let store = FileStore::open(dir.path(), config, &mut |_| {}).unwrap();
        let ticks = Feed::new(Epoch::from_random([3; 6]), Seq::ZERO, RETAINED);
        let config = Config {
            addr: ([127, 0, 0, 1], 0).into(),
            certificate: is_tls.then(|| crate::tls::certificate(dir.path())),
            limits,
            memory: Default::default(),
            origins: Default::default(),
            storage: Arc::new(storage::Disk::open(dir.path()).unwrap()),
            web_tokens: None,
            token_cookie: None,
            streams: hubs(),
            front: None,
            publish: None,
        };
        let events = scope
            .strip_prefix("events:")
            .map(|name| event_log(&dir, name));
        let mut registry = Registry::default();
        let pusher = (scope == pusher::SCOPE).then(|| pusher::App::new(&mut registry));
        let sources = OptionalSources {
            events: events.clone(),
            pusher: pusher.as_ref().map(|app| app.pusher.clone()),
            ..Default::default()
        };
        let tickers = scope.starts_with("ticker:").then(|| Tickers(ticks.clone()));
        let server = bind(&config, &store, &authority, &mut registry, sources, tickers);
        let (addr, drain) = (server.local_addr(), CancellationToken::new());
        let udp = webtransport.map(|webtransport| {
            let (mark, draining) = (mark(&config, &store, &authority), drain.clone());
            server.serve_webtransport(&mark, webtransport).unwrap();
            let udp = mark.local_addr();
            tokio::spawn(async move { mark.run(draining).await });
            udp
        });
        let draining = drain.clone();
        tokio::spawn(async move { server.run(draining).await });
        Self {
            addr,
            udp,
            certificate: config.certificate,
            scope,
            drain,
            dir,
            authority,
            registry,
            store,
            streams: config.streams,
            ticks,
            events,
            pusher,
        }
    }

    /// Publishes `count` large items without yielding to the server. Their sequence numbers are
    /// consecutive.
    pub(super) fn publish(&self, count: usize) {
        if let Some((log, name)) = self.events.as_ref().zip(self.scope.strip_prefix("events:")) {
            return append(log, name, count);
        }
        for text in vec!["x".repeat(4_096); count] {
            match source::Sources::kind(self.scope) {
                "doc" => {
                    self.store.feed().publish(Change {
                        op: Op::Publish,
                        path: DocPath::parse("/a.md").unwrap(),
                        composed_path: DocPath::parse("/a.md").unwrap(),
                        version: 1,
                        hash: ContentHash::of(b""),
                        agent: Some(text.into()),
                    });
                }
                "channel" => {
                    let hub = self.streams.channels.as_ref().unwrap();
                    let data = Payload::parse(format!("{text:?}").as_bytes()).unwrap();
                    hub.publish(&"room".parse().unwrap(), "e", data, Default::default())
                        .unwrap();
                }
                "hold" => {
                    let hub = self.streams.holds.as_ref().unwrap();
                    let item = holds::Item::event(holds::Channel::new("x").unwrap(), None, &text);
                    hub.publish(vec![item], Duration::ZERO).unwrap();
                }
                "pusher" => {
                    let app = self.pusher.as_ref().unwrap();
                    app.publish(&text, &self.authority);
                }
                _ => _ = self.ticks.publish(Tick(self.scope, text)),
            }
        }
    }

    pub(super) fn close_sources(&self) {
        self.store.close().unwrap();
        self.streams.channels.as_ref().unwrap().close();
        self.streams.holds.as_ref().unwrap().close();
        self.ticks.close();
        self.events.iter().for_each(EventLog::close);
        self.pusher.iter().for_each(|app| app.pusher.hub().close());
    }

    pub(super) fn revoke_first_token(&self) {
        write_tokens(&self.dir, &["second"]);
        self.authority.reload();
    }

    /// The value of the series `tidings_stream_{series}`.
    pub(super) fn metric(&self, series: &str) -> u64 {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry).unwrap();
        let prefix = format!("tidings_stream_{series} ");
        let value = text.lines().find_map(|line| line.strip_prefix(&prefix));
        value.map_or(0, |value| value.parse().unwrap())
    }

    pub(super) async fn wait_for(&self, series: &str, value: u64) {
        within(async {
            while self.metric(series) != value {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
}

/// No constructor takes both the optional sources and a further one.
fn bind(
    config: &Config,
    store: &FileStore,
    authority: &Authority,
    registry: &mut Registry,
    sources: OptionalSources,
    tickers: Option<Tickers>,
) -> WebServer {
    let config = config.clone();
    let store = store.clone();
    let authority = authority.clone();
    let server = match tickers {
        Some(tickers) => WebServer::bind_with(config, store, authority, registry, |sources| {
            sources.register("ticker", Arc::new(tickers));
        }),
        None => {
            let deployment = web::Deployment::default();
            WebServer::bind_with_sources(config, store, authority, registry, sources, deployment)
        }
    };
    server.unwrap()
}

fn authority(dir: &TempDir) -> Authority {
    write_tokens(dir, &["first", "second"]);
    let files = Files {
        tokens: dir.path().join("tokens.toml"),
        tokens_required: true,
        closed: dir.path().join("closed.toml"),
    };
    Authority::open_with_public(files, vec![auth::Pattern::all_documents()]).unwrap()
}

fn mark(web: &Config, store: &FileStore, authority: &Authority) -> MarkServer {
    let config = quic::Config {
        addr: web.addr,
        certificate: web.certificate.clone().unwrap(),
        limits: Default::default(),
        memory: Default::default(),
    };
    MarkServer::bind(
        config,
        store.clone(),
        authority.clone(),
        &mut Registry::default(),
    )
    .unwrap()
}

/// A log in which `name` exists, so that each further batch is one change.
fn event_log(dir: &TempDir, name: &str) -> EventLog {
    let mut config = events::Config::default();
    config.tuning.pending_changes = PENDING;
    let log = EventLog::open(dir.path(), &config, Default::default(), &mut |_| {}).unwrap();
    append(&log, name, 1);
    log
}

fn append(log: &EventLog, name: &str, count: usize) {
    let (key, events) = (
        name.parse().unwrap(),
        events::input::events(br#"{"type":"e"}"#).unwrap(),
    );
    log.execute_blocking(Command {
        writes: vec![Write::new(key, None, Effect::Append(events)); count],
        idempotency: None,
    })
    .unwrap();
}

fn write_tokens(dir: &TempDir, readers: &[&str]) {
    let readers = readers
        .iter()
        .map(|name| token(name, "/** /.events/** /.holds/**", &["read"]));
    let tokens = readers.collect::<String>()
        + &token("weak", "/other/**", &["read"])
        + &token("backend", "/.pusher/shop", &["publish"]);
    std::fs::write(dir.path().join("tokens.toml"), tokens).unwrap();
}

fn hubs() -> StreamConfig {
    let weak = auth::Claims::of_token("weak");
    let policy = Rule::check(move |claims, _| Ok(claims.members() != weak.members()));
    let room = Declaration::named("room").policy(policy).events(["e"]);
    let declarations = Declarations::new([room.history(RETAINED as i64).build().unwrap()]).unwrap();
    let channels = channels::Limits {
        ring_len: RETAINED / 4,
        overflow_bytes: 0,
        ..Default::default()
    };
    let holds = holds::Limits {
        ring_len: RETAINED / 4,
        replay_frames: RETAINED,
        ..Default::default()
    };
    let epoch = Epoch::from_random([1; 6]);
    StreamConfig {
        channels: Some(channels::Hub::new(declarations, epoch.clone(), channels)),
        holds: Some(holds::Hub::new(epoch, holds)),
        ..Default::default()
    }
}
