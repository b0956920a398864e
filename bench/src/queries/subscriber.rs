//! A WebSocket client that keeps the rows of one list, and resumes after a disconnect.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::Context;
use serde_json::Value;
use tokio::time::timeout;

use super::fixture::{TIMEOUT, Todos};
use crate::resuming_socket::ResumingSocket;

pub(super) struct Subscriber {
    socket: ResumingSocket,
    pub(super) list: u32,
    pub(super) rows: Todos,
    pub(super) snapshots: u32,
}

impl Subscriber {
    /// Subscribes and waits for the first rows.
    pub(super) async fn open(server: SocketAddr, index: u32, list: u32) -> anyhow::Result<Self> {
        let source = Ipv4Addr::new(127, 0, 0, 1 + (index % 250) as u8);
        let scope = format!("query:todos?list={list}");
        let mut subscriber = Self {
            socket: ResumingSocket::new(vec![server], source, &[scope]),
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
        let read = async {
            while !is_done(&self.rows) {
                let frame = self.socket.next().await?;
                self.apply(&frame)
                    .with_context(|| format!("invalid frame: {frame}"))?;
            }
            Ok(())
        };
        let outcome = timeout(TIMEOUT, read).await;
        let cause = &self.socket.last_error;
        outcome.with_context(|| format!("list {} lacks the expected rows ({cause})", self.list))?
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
            _ => {}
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
