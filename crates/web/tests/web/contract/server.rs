//! A server with every source, and a uniform way to publish to each.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::{Authority, Files};
use channels::{Declaration, Declarations, Payload, Rule};
use documents::{Change, FileStore, Op};
use feed::Feed;
use gate::Certificate;
use prometheus_client::registry::Registry;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;
use web::{Config, Limits, StreamConfig, WebServer};
use wire::{ContentHash, DocPath, Epoch, Seq};

use super::ticker::{Tick, Tickers};
use crate::world::{token, within};

/// One scope of each source.
pub(super) const SCOPES: [&str; 4] = ["doc:/a.md", "channel:room", "hold:x", "ticker:x"];

/// How many items each source retains.
pub(super) const RETAINED: usize = 64;

pub(super) struct Server {
    pub(super) addr: SocketAddr,
    pub(super) certificate: Option<Certificate>,
    pub(super) scope: &'static str,
    pub(super) drain: CancellationToken,
    dir: TempDir,
    authority: Authority,
    registry: Registry,
    store: FileStore,
    streams: StreamConfig,
    ticks: Feed<Tick>,
}

impl Server {
    /// The tokens `first` and `second` can subscribe to `scope`, and `weak` cannot.
    pub(super) fn start(scope: &'static str, is_tls: bool, limits: Limits) -> Self {
        let dir = tempfile::tempdir().unwrap();
        write_tokens(&dir, &["first", "second"]);
        let files = Files {
            tokens: dir.path().join("tokens.toml"),
            tokens_required: true,
            closed: dir.path().join("closed.toml"),
        };
        let authority = Authority::open(files).unwrap();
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
        let mut registry = Registry::default();
        let server = WebServer::bind_with(
            config.clone(),
            store.clone(),
            authority.clone(),
            &mut registry,
            |sources| sources.register("ticker", Arc::new(Tickers(ticks.clone()))),
        )
        .unwrap();
        let (addr, drain) = (server.local_addr(), CancellationToken::new());
        let draining = drain.clone();
        tokio::spawn(async move { server.run(draining).await });
        Self {
            addr,
            certificate: config.certificate,
            scope,
            drain,
            dir,
            authority,
            registry,
            store,
            streams: config.streams,
            ticks,
        }
    }

    /// Publishes `count` items of about 4 KiB without yielding to the server. Sequence numbers
    /// start at 1.
    pub(super) fn publish(&self, count: usize) {
        for text in vec!["x".repeat(4_096); count] {
            match source::Sources::kind(self.scope) {
                "doc" => {
                    self.store.feed().publish(Change {
                        op: Op::Publish,
                        path: DocPath::parse("/a.md").unwrap(),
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
                _ => _ = self.ticks.publish(Tick(self.scope, text)),
            }
        }
    }

    pub(super) fn close_sources(&self) {
        self.store.close().unwrap();
        self.streams.channels.as_ref().unwrap().close();
        self.streams.holds.as_ref().unwrap().close();
        self.ticks.close();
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

fn write_tokens(dir: &TempDir, readers: &[&str]) {
    let readers = readers.iter().map(|name| token(name, "/**", &["read"]));
    let tokens = readers.collect::<String>() + &token("weak", "/other/**", &["read"]);
    std::fs::write(dir.path().join("tokens.toml"), tokens).unwrap();
}

fn hubs() -> StreamConfig {
    let weak = auth::Claims::of_token("weak");
    let policy = Rule::check(move |claims, _| Ok(claims.members() != weak.members()));
    let room = Declaration::named("room").policy(policy).events(["e"]);
    let declarations = Declarations::new([room.history(RETAINED as i64).build().unwrap()]).unwrap();
    let channels = channels::Limits {
        ring_len: RETAINED / 4,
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
