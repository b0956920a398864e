//! The time until a query's webhook continues after its node has lost the database.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use testkit::process::wait_for;
use testkit::tcp::Link;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::cluster::{Deployment, NODES};
use crate::events::webhook::receive_posts;
use crate::queries::fixture::{Engine, Fixture, TIMEOUT, metric};
use crate::report::{Figure, Section};

const SECONDS_MAX: f64 = 15.0;

/// The application's database, and all bodies that its receiver has got.
struct Application {
    fixture: Fixture,
    bodies: watch::Receiver<String>,
}

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let fixture = Fixture::new(Engine::Postgres, 1).await?;
    let postgres = SocketAddr::from((Ipv4Addr::LOCALHOST, fixture.cluster()?.port()));
    let links = [postgres; NODES].map(Link::to);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let settings = format!(
        "{}[webhooks.todos]\nscope = 'query:todos?list=0'\nurl = 'http://{}'\nsecret = 'whsec_{}'",
        fixture.settings(),
        listener.local_addr()?,
        "A".repeat(32)
    );
    let (sender, bodies) = watch::channel(String::new());
    let mut receiver = JoinSet::new();
    receiver.spawn(receive_posts(listener, move |body| {
        sender.send_modify(|bodies| bodies.push_str(&String::from_utf8_lossy(body)));
    }));
    let deployment = Deployment::start_with(binary, &settings, |node| {
        let url = format!("postgres://postgres@{}/postgres", links[node].address());
        vec![("TIDINGS_DATABASE_URL".into(), url)]
    })?;

    let mut application = Application { fixture, bodies };
    let mut connected = Duration::ZERO;
    let mut cut_off = Duration::ZERO;
    for round in 0..if is_quick { 1 } else { 3 } {
        connected = connected.max(application.deliver(&format!("Before {round}.")).await?);
        let node = sending_node(&deployment);
        links[node].cut();
        let delay = application.deliver(&format!("After {round}.")).await?;
        eprintln!("  cut node {node} off: {delay:.1?}");
        cut_off = cut_off.max(delay);
        links[node].restore();
        wait_for("the node to reconnect", || {
            let readiness = deployment.nodes[node].admin_get("/readyz/database");
            matches!(readiness, Ok((200, _)))
        });
    }
    let figure = Figure::new("commit to receiver, max", "s", cut_off.as_secs_f64());
    Ok(Section {
        title: "A webhook whose node is cut off from Postgres, with no cut as the floor",
        file: "webhook-failover",
        figures: vec![figure.floor(connected.as_secs_f64()).aim(SECONDS_MAX)],
    })
}

fn sending_node(deployment: &Deployment) -> usize {
    const ACTIVE: &str = r#"tidings_webhook_active{webhook="todos"}"#;
    let mut found = None;
    wait_for("a node that sends the webhook", || {
        let mut nodes = deployment.nodes.iter();
        found = nodes.position(|node| matches!(metric(node, ACTIVE), Ok(1)));
        found.is_some()
    });
    found.expect("the wait ended with a node")
}

impl Application {
    /// Sets a row's title, and returns the time until the receiver has it.
    async fn deliver(&mut self, title: &str) -> anyhow::Result<Duration> {
        let started = Instant::now();
        let update = format!("update todos set title = '{title}' where id = 0");
        self.fixture.execute(&update).await?;
        let arrival = timeout(TIMEOUT, self.bodies.wait_for(|text| text.contains(title))).await;
        arrival.with_context(|| format!("the receiver did not get `{title}` in {TIMEOUT:?}"))??;
        Ok(started.elapsed())
    }
}
