//! The floors of an append over HTTP. Each does more of an event store's work than the one before.

use std::collections::HashMap;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{self, Sender};

use anyhow::Context;
use bytes::Bytes;
use hyper::Uri;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::sync::oneshot;

use crate::bare_http::Server;
use crate::floor::write_zeros;

/// Bodies overwrite a file of this size in a circle, so that a sync writes no metadata.
const CIRCLE_BYTES: u64 = 32 << 20;

/// A file that grows is filled with zeros this far ahead, so that few syncs write metadata.
const PADDING_BYTES: u64 = 1 << 20;

#[derive(Deserialize)]
#[expect(dead_code, reason = "it is only validated")]
struct Event<'a> {
    r#type: &'a str,
    data: IgnoredAny,
}

struct Append {
    aggregate: String,
    expected_version: u64,
    body: Bytes,
}

/// Reads and discards each body.
pub(super) fn empty() -> anyhow::Result<Server> {
    Server::start(async |_, _| Ok(Bytes::from("{}")))
}

/// Syncs each body before the response, and keeps none.
pub(super) fn syncing() -> anyhow::Result<Server> {
    let file = tempfile::tempfile()?;
    write_zeros(&file, CIRCLE_BYTES)?;
    file.sync_all()?;
    let mut offset = 0;
    let queue = GroupCommit::start(move |bodies: Vec<Bytes>| {
        let group = bodies.concat();
        if offset + group.len() as u64 > CIRCLE_BYTES {
            offset = 0;
        }
        file.write_all_at(&group, offset)?;
        offset += group.len() as u64;
        file.sync_data()
    });
    Server::start(move |_, body| {
        let queue = queue.clone();
        async move { queue.commit(body).await.map(|()| Bytes::from("{}")) }
    })
}

/// Validates each body, checks its aggregate's version, and appends it to a file that grows.
pub(super) fn appending() -> anyhow::Result<Server> {
    let file = tempfile::tempfile()?;
    let padding = vec![0; PADDING_BYTES as usize];
    let mut versions = HashMap::new();
    let mut offset = 0;
    let mut file_len = 0;
    let queue = GroupCommit::start(move |appends: Vec<Append>| {
        let mut group = Vec::new();
        for append in appends {
            group.extend_from_slice(append.aggregate.as_bytes());
            group.extend_from_slice(&append.body);
            let version = versions.entry(append.aggregate).or_insert(0);
            if *version != append.expected_version {
                return Err(io::Error::other("an append expects another version"));
            }
            *version += 1;
        }
        if offset + group.len() as u64 > file_len {
            file.write_all_at(&padding, file_len)?;
            file_len += PADDING_BYTES;
        }
        file.write_all_at(&group, offset)?;
        offset += group.len() as u64;
        file.sync_data()
    });
    Server::start(move |target, body| append(queue.clone(), target, body))
}

async fn append(queue: GroupCommit<Append>, target: Uri, body: Bytes) -> anyhow::Result<Bytes> {
    serde_json::from_slice::<Vec<Event<'_>>>(&body)?;
    let expect = target
        .query()
        .and_then(|query| query.strip_prefix("expect="));
    let expected_version = expect.context("no `expect`")?.parse()?;
    let append = Append {
        aggregate: target.path().to_owned(),
        expected_version,
        body,
    };
    queue.commit(append).await?;
    Ok(format!(r#"{{"version":{}}}"#, expected_version + 1).into())
}

/// The queue of a thread that writes all waiting items at once.
struct GroupCommit<T>(Sender<(T, oneshot::Sender<()>)>);

impl<T: Send + 'static> GroupCommit<T> {
    /// After an error of `write`, every commit fails.
    fn start(mut write: impl FnMut(Vec<T>) -> io::Result<()> + Send + 'static) -> Self {
        let (sender, queue) = mpsc::channel::<(T, oneshot::Sender<()>)>();
        std::thread::spawn(move || {
            for first in &queue {
                let group = [first].into_iter().chain(queue.try_iter());
                let (items, waiters): (_, Vec<_>) = group.unzip();
                write(items)?;
                waiters.into_iter().for_each(|waiter| _ = waiter.send(()));
            }
            io::Result::Ok(())
        });
        Self(sender)
    }

    async fn commit(&self, item: T) -> anyhow::Result<()> {
        let (waiter, committed) = oneshot::channel();
        self.0.send((item, waiter)).ok().context("a write failed")?;
        Ok(committed.await?)
    }
}

impl<T> Clone for GroupCommit<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}
