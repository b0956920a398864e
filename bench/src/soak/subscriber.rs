//! A client that keeps changing its topic and its connection, and fails on a silent miss.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::connection::Stream;
use super::writer::RESULT_ROWS;
use super::{ACTIVE_TOPICS, Run, Source, Topic, random};
use crate::queries::fixture::TIMEOUT;

/// The longest time that a client stays subscribed, or away. A history covers about half of it.
const STAY_MAX: Duration = Duration::from_secs(30);

struct Subscription {
    topic: Topic,
    cursor: Option<String>,
    /// The number of the last write delivered.
    last: u64,
    /// The first write that must still be delivered, once the subscription has a position.
    due: Option<u64>,
}

pub(super) async fn churn(run: Rc<Run>, source: Source) -> anyhow::Result<()> {
    let stay_max = STAY_MAX.min(run.duration / 2);
    let after = |max: Duration| {
        let delay = Duration::from_millis(random(max.as_millis() as u64));
        run.end().min(Instant::now() + delay)
    };
    // Some clients keep one WebSocket for the whole run, and only change their subscription.
    let (is_resident, mut kept) = (random(10) == 0, None);
    let mut subscription = Subscription::new(&run, source);
    sleep_until(after(stay_max)).await;
    while Instant::now() < run.end() {
        let visit = async {
            let mut stream = match kept.take() {
                Some(stream) => stream,
                None => subscription.connect(&run, is_resident).await?,
            };
            let is_abrupt = !is_resident && random(3) == 0;
            let until = after(stay_max);
            subscription.follow(&run, &mut stream, until).await?;
            if is_abrupt {
                return stream.reset();
            }
            subscription.catch_up(&run, &mut stream).await?;
            if !is_resident {
                return stream.close().await;
            }
            subscription.unsubscribe(&mut stream).await?;
            kept = Some(stream);
            Ok(())
        };
        let outcome = timeout(stay_max + TIMEOUT, visit).await;
        let outcome = outcome.unwrap_or_else(|_| bail!("timed out"));
        outcome.with_context(|| {
            let Subscription { topic, due, .. } = &subscription;
            format!("{}, waiting for write {due:?}", topic.scope())
        })?;
        match random(20) {
            0 => sleep_until(after(stay_max)).await,
            1..10 => sleep_until(after(stay_max / 10)).await,
            _ => subscription = Subscription::new(&run, source),
        }
    }
    Ok(())
}

impl Subscription {
    /// Chooses among the newer half of the active topics.
    fn new(run: &Run, source: Source) -> Self {
        let newest = run.start.elapsed().as_secs() + ACTIVE_TOPICS - 1;
        Self {
            topic: source.topic(newest - random(ACTIVE_TOPICS / 2)),
            cursor: None,
            last: 0,
            due: None,
        }
    }

    /// Opens a WebSocket, or SSE over HTTP/1.1 or HTTP/2.
    async fn connect(&self, run: &Run, needs_socket: bool) -> anyhow::Result<Stream> {
        run.totals.connections.update(|it| it + 1);
        if needs_socket || random(3) == 0 {
            let connection = run.connector.connect(run.server.http(), false).await?;
            return connection.into_socket().await;
        }
        let scope = self.topic.scope().replace('?', "%3F").replace('=', "%3D");
        let (address, path) = match self.topic.source {
            Source::Holds => (run.proxy, format!("/{}", self.topic.id)),
            _ => (run.server.http(), format!("/v1/watch?scope={scope}")),
        };
        let connection = run.connector.connect(address, random(2) == 0).await?;
        connection.into_events(&path, self.cursor.as_deref()).await
    }

    async fn follow(&mut self, run: &Run, stream: &mut Stream, end: Instant) -> anyhow::Result<()> {
        let is_resume = self.cursor.is_some();
        run.totals.resumes.update(|it| it + u64::from(is_resume));
        let (scope, since) = (self.topic.scope(), &self.cursor);
        let request = json!({"t": "subscribe", "id": "1", "scope": scope, "since": since});
        stream.send(&request).await?;
        while let Ok(frame) = timeout_at(end, stream.receive()).await {
            self.apply(run, &frame?)?;
        }
        Ok(())
    }

    /// Waits for every write that was acknowledged by now, so that a missed last write is noticed.
    async fn catch_up(&mut self, run: &Run, stream: &mut Stream) -> anyhow::Result<()> {
        let target = run.writes(self.topic).acknowledged;
        while self.due.is_none_or(|due| due <= target) {
            self.apply(run, &stream.receive().await?)?;
        }
        Ok(())
    }

    /// Discards the frames before the acknowledgement. A resume delivers them again.
    async fn unsubscribe(&self, stream: &mut Stream) -> anyhow::Result<()> {
        let request = json!({"t": "unsubscribe", "id": "2", "scope": self.topic.scope()});
        stream.send(&request).await?;
        while stream.receive().await?["id"] != "2" {}
        Ok(())
    }

    fn apply(&mut self, run: &Run, frame: &Value) -> anyhow::Result<()> {
        let kind = frame["t"].as_str().unwrap_or_default();
        ensure!(kind != "error", "{frame}");
        let is_gap = matches!(kind, "gap" | "m0-gap");
        run.totals.gaps.update(|it| it + u64::from(is_gap));
        let cursor = frame["cursor"].as_str();
        let cursor = cursor.or_else(|| frame["cursors"][self.topic.scope()].as_str());
        // If an acknowledgement moves the cursor, the gap that follows has it too.
        let Some(cursor) = cursor.filter(|_| kind != "ack" || self.cursor.is_none()) else {
            return Ok(());
        };
        let is_start = self.cursor.replace(cursor.to_owned()).is_none();
        let mut numbers = self.numbers(frame);
        if self.topic.source == Source::Queries {
            numbers.sort_unstable();
            let newest = numbers.last().copied().unwrap_or_default();
            if kind == "snapshot" {
                ensure!(newest >= self.last, "a snapshot went back to {newest}");
                (self.last, self.due) = (newest, Some(newest + 1));
            }
            // A patch has only the latest write to each row.
            let oldest = (newest + 1).saturating_sub(RESULT_ROWS);
            self.due = self.due.map(|due| due.max(oldest));
            numbers.retain(|it| *it > self.last);
        } else if is_start || is_gap {
            self.due = Some(run.writes(self.topic).started + 1);
        }
        for number in numbers {
            ensure!(Some(number) <= self.due, "silent miss before {frame}");
            ensure!(number > self.last, "repeated delivery of {frame}");
            (self.last, self.due) = (number, Some(number + 1));
            run.totals.deliveries.update(|it| it + 1);
        }
        Ok(())
    }

    /// The numbers of the writes in a frame.
    fn numbers(&self, frame: &Value) -> Vec<u64> {
        let lists = ["events", "changes", "rows", "set"];
        let items = lists.iter().find_map(|name| frame[name].as_array());
        let items = items.map_or_else(|| std::slice::from_ref(frame), Vec::as_slice);
        let prefix = |text: &Value| text.as_str()?.split_once(' ')?.0.parse().ok();
        let number = |item: &Value| match self.topic.source {
            Source::Queries => prefix(&item["row"]["title"]),
            Source::Events => item["to"].as_u64(),
            Source::Channels | Source::Holds => prefix(&item["data"]),
            Source::Documents => item["version"].as_u64(),
        };
        items.iter().filter_map(number).collect()
    }
}
