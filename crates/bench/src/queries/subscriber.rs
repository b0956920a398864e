//! A WebSocket client that keeps the rows of one list, and resumes after a disconnect.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::fixture::{TIMEOUT, Todos};
use crate::herd::link::{Dialled, Link};

/// As in the JavaScript client.
pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(500);
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(4);

pub(super) struct Subscriber {
    server: SocketAddr,
    /// Selects its source address and its jitter.
    index: u32,
    link: Option<Link>,
    cursor: Value,
    pub(super) list: u32,
    pub(super) rows: Todos,
    pub(super) snapshots: u32,
}

impl Subscriber {
    /// Subscribes and waits for the first rows.
    pub(super) async fn open(server: SocketAddr, index: u32, list: u32) -> anyhow::Result<Self> {
        let mut subscriber = Self {
            server,
            index,
            link: None,
            cursor: Value::Null,
            list,
            rows: Vec::new(),
            snapshots: 0,
        };
        subscriber.read_until(|it| !it.is_empty()).await?;
        Ok(subscriber)
    }

    /// Applies frames until the rows satisfy `is_done`, reconnecting as needed.
    pub(super) async fn read_until(
        &mut self,
        is_done: impl Fn(&Todos) -> bool,
    ) -> anyhow::Result<()> {
        let jitter = f64::from(self.index) * std::f64::consts::GOLDEN_RATIO % 1.0;
        let (mut backoff, mut cause) = (BACKOFF_MIN, anyhow!("no connection failed"));
        let read = async {
            while !is_done(&self.rows) {
                match self.receive(jitter).await {
                    Ok(frame) => self
                        .apply(&frame)
                        .with_context(|| format!("invalid frame: {frame}"))?,
                    Err(error) => {
                        (self.link, cause) = (None, error);
                        sleep(backoff.mul_f64(0.5 + jitter / 2.0)).await;
                        backoff = BACKOFF_MAX.min(2 * backoff);
                    }
                }
            }
            Ok(())
        };
        let outcome = timeout(TIMEOUT, read).await;
        outcome.with_context(|| format!("list {} lacks the expected rows ({cause})", self.list))?
    }

    async fn receive(&mut self, jitter: f64) -> anyhow::Result<Value> {
        loop {
            if let Some(link) = &mut self.link {
                let frame = link.hear().await?;
                ensure!(frame["t"] != "error", "{frame}");
                return Ok(frame);
            }
            let from = Ipv4Addr::new(127, 0, 0, 1 + (self.index % 250) as u8);
            match Link::dial(self.server, from).await? {
                Dialled::Shed(delay) => sleep(delay.mul_f64(1.0 + jitter / 10.0)).await,
                Dialled::Open(mut link) => {
                    let (scope, since) = (format!("query:todos?list={}", self.list), &self.cursor);
                    let request =
                        json!({"t": "subscribe", "id": "1", "scope": scope, "since": since});
                    link.say(&json!({"t": "hello", "v": 1})).await?;
                    link.say(&request).await?;
                    self.link = Some(link);
                }
            }
        }
    }

    fn apply(&mut self, frame: &Value) -> Option<()> {
        let id = |key: &Value| key[0].as_str()?.parse::<i32>().ok();
        let todo = |it: &Value| Some((id(&it["key"])?, it["row"]["title"].as_str()?.to_owned()));
        match frame["t"].as_str()? {
            "snapshot" => {
                self.rows = frame["rows"]
                    .as_array()?
                    .iter()
                    .map(todo)
                    .collect::<Option<_>>()?;
                self.snapshots += 1;
            }
            "patch" => {
                for key in frame["drop"].as_array()? {
                    self.remove(id(key)?)?;
                }
                for entry in frame["set"].as_array()? {
                    let row = todo(entry)?;
                    let previous = self.remove(row.0);
                    let at = entry["at"].as_u64().map(|it| it as usize).or(previous)?;
                    self.rows.insert(at, row);
                }
            }
            "beat" => {
                if let Some(cursor) = frame["cursors"].as_object()?.values().next() {
                    self.cursor = cursor.clone();
                }
            }
            _ => {}
        }
        if let Some(cursor) = frame.get("cursor") {
            self.cursor = cursor.clone();
        }
        Some(())
    }

    /// Removes a row and returns its index.
    fn remove(&mut self, id: i32) -> Option<usize> {
        let index = self.rows.iter().position(|it| it.0 == id)?;
        self.rows.remove(index);
        Some(index)
    }
}
