//! A WebSocket whose subscriptions resume and back off as the shipped client's core decides.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{anyhow, ensure};
use client::subscriber::{State, Subscriber};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::herd::link::{Dialled, Link};

pub(crate) struct ResumingSocket {
    /// The node in use comes first.
    nodes: Vec<SocketAddr>,
    source: Ipv4Addr,
    link: Option<Link>,
    /// The index of each is the ID of its requests.
    subscribers: Vec<Subscriber>,
    pub(crate) hello: Value,
    /// Why the last connection failed.
    pub(crate) last_error: anyhow::Error,
}

impl ResumingSocket {
    pub(crate) fn new(nodes: Vec<SocketAddr>, source: Ipv4Addr, scopes: &[String]) -> Self {
        let subscriber = |scope: &String| Subscriber::new(scope, None, Instant::now());
        Self::with_subscribers(nodes, source, scopes.iter().map(subscriber).collect())
    }

    pub(crate) fn with_subscribers(
        nodes: Vec<SocketAddr>,
        source: Ipv4Addr,
        subscribers: Vec<Subscriber>,
    ) -> Self {
        Self {
            nodes,
            source,
            link: None,
            subscribers,
            hello: json!({"t": "hello", "v": 1}),
            last_error: anyhow!("no connection failed"),
        }
    }

    /// Returns the next frame unfiltered, so that a check sees the server's repeats too. Fails
    /// only on a permanent error.
    pub(crate) async fn next(&mut self) -> anyhow::Result<Value> {
        loop {
            match self.receive().await {
                Ok(frame) => {
                    for subscriber in &mut self.subscribers {
                        subscriber.handle_frame(&frame, Instant::now());
                        ensure!(subscriber.state() != State::Refused, "{frame}");
                    }
                    return Ok(frame);
                }
                Err(error) => self.last_error = error,
            }
            self.disconnect();
        }
    }

    /// Drops the connection. The next call of `next` resumes on the next node.
    pub(crate) fn disconnect(&mut self) {
        self.link = None;
        self.nodes.rotate_left(1);
        for subscriber in &mut self.subscribers {
            subscriber.handle_disconnect(None, Instant::now());
        }
    }

    /// Connects if necessary, and sends the requests that become due while it waits.
    async fn receive(&mut self) -> anyhow::Result<Value> {
        let mut is_new = self.link.is_none();
        let link = match &mut self.link {
            Some(link) => link,
            None => {
                if let Some(at) = next_retry(&self.subscribers) {
                    sleep_until(at).await;
                }
                let link = connect(self.nodes[0], self.source, &self.hello).await?;
                self.link.insert(link)
            }
        };
        loop {
            for (index, subscriber) in self.subscribers.iter_mut().enumerate() {
                if is_new || subscriber.retry_at().is_some_and(|at| at <= Instant::now()) {
                    link.say(&subscriber.request(&index.to_string())).await?;
                }
            }
            is_new = false;
            let Some(due) = next_retry(&self.subscribers) else {
                return link.hear().await;
            };
            if let Ok(frame) = timeout_at(due, link.hear()).await {
                return frame;
            }
        }
    }
}

fn next_retry(subscribers: &[Subscriber]) -> Option<Instant> {
    subscribers.iter().filter_map(Subscriber::retry_at).min()
}

async fn connect(node: SocketAddr, source: Ipv4Addr, hello: &Value) -> anyhow::Result<Link> {
    loop {
        match Link::dial(node, source).await? {
            Dialled::Shed(delay) => sleep(delay).await,
            Dialled::Open(mut link) => {
                link.say(hello).await?;
                return Ok(link);
            }
        }
    }
}
