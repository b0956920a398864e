//! A log with tiny segments, shorthand for commands, and a subscriber without a transport.

use std::future::poll_fn;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use events::{Command, Config, Data, Event, EventLog, Events, OpenError, Recovery, Tuning};
use feed::Outlet;
use serde_json::Value;
use source::{
    Access, Batch, Client, Fault, Principal, ReadStatus, Reader, Since, Source, Subscription,
};
use wire::{Cursor, Seq};

/// Small enough that a short test seals segments and flushes the index. Compaction is manual.
pub(crate) fn config() -> Config {
    let tuning = Tuning {
        segment_bytes: 1_024,
        index_buffer_bytes: 2_048,
        compaction_bytes: u64::MAX,
        snapshot_interval: Duration::from_millis(20),
        pending_changes: 16,
    };
    Config {
        tuning,
        ..Config::default()
    }
}

pub(crate) fn open(dir: &Path, config: &Config) -> EventLog {
    recover(dir, config, Recovery::Normal).unwrap()
}

pub(crate) fn recover(
    dir: &Path,
    config: &Config,
    recovery: Recovery,
) -> Result<EventLog, OpenError> {
    EventLog::open(dir, config, recovery, &mut |_| {})
}

/// A batch of one event, whose payload is the JSON `data`.
pub(crate) fn batch(data: &str) -> Events {
    let mut events = Events::default();
    events.push(&Event {
        kind: "noted",
        data: Data::Json(data),
        meta: None,
        time: None,
    });
    events
}

pub(crate) fn append(log: &EventLog, name: &str, data: &str) -> Result<Cursor, Fault> {
    let command = Command::append(name.parse().unwrap(), None, batch(data));
    log.execute_blocking(command).map(|it| it.cursor)
}

pub(crate) fn head(log: &EventLog) -> Cursor {
    log.stats().shards.remove(0).cursor
}

pub(crate) fn beginning(log: &EventLog) -> Since {
    Since::After(Cursor::new(head(log).epoch, Seq::ZERO))
}

pub(crate) fn dev_access() -> Access {
    Access {
        grants: auth::Authority::dev().current(),
        now: jiff::Timestamp::now(),
    }
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap()
        .block_on(future)
}

pub(crate) fn subscribe(log: &EventLog, scope: &str) -> Result<Arc<dyn Subscription>, Fault> {
    let mut client = Client::new("test", Principal::anonymous());
    block_on(log.authorize(&[scope], Default::default(), &mut client, &dev_access())?)
}

/// Reads like a transport does: after `Idle`, only when it is woken.
pub(crate) struct Subscriber {
    pub(crate) reader: Box<dyn Reader>,
    outlet: Arc<Outlet>,
    is_idle: bool,
}

impl Subscriber {
    pub(crate) fn new(open: impl FnOnce(&Arc<Outlet>) -> Box<dyn Reader>) -> Self {
        let outlet = Outlet::new();
        Self {
            reader: open(&outlet),
            outlet,
            is_idle: true,
        }
    }

    pub(crate) fn open(log: &EventLog, scope: &str, since: &Since) -> Self {
        Self::new(|outlet| {
            let (reader, start) = subscribe(log, scope).unwrap().open(since, outlet);
            assert_eq!(start.gap, None);
            reader
        })
    }

    /// One delivery. Checks that its cursors rise, and that the position covers them.
    pub(crate) fn read(&mut self) -> (Vec<Value>, ReadStatus) {
        if self.is_idle {
            block_on(poll_fn(|cx| self.outlet.poll_ready(cx)));
        }
        let (mut batch, before) = (Batch::default(), self.reader.position().seq);
        let status = self.reader.read(&dev_access(), &mut batch);
        self.is_idle = status == ReadStatus::Idle;
        let seqs: Vec<Seq> = [before]
            .into_iter()
            .chain(batch.iter().map(|it| it.cursor.seq))
            .collect();
        assert!(seqs.is_sorted_by(|a, b| a < b), "{seqs:?}");
        assert!(self.reader.position().seq >= seqs[seqs.len() - 1]);
        (
            batch
                .iter()
                .map(|it| serde_json::from_slice(&it.data).unwrap())
                .collect(),
            status,
        )
    }

    /// Everything up to `head`.
    pub(crate) fn read_to(&mut self, head: &Cursor) -> Vec<Value> {
        let mut notifications = Vec::new();
        while self.reader.position().seq < head.seq {
            let (items, status) = self.read();
            assert!(
                matches!(status, ReadStatus::Idle | ReadStatus::More),
                "{status:?}"
            );
            notifications.extend(items);
        }
        notifications
    }
}

/// A notification or log entry as `OP NAME INCARNATION VERSIONS…`.
pub(crate) fn summary(change: &Value) -> String {
    let fields = [
        "op",
        "name",
        "incarnation",
        "from",
        "to",
        "keep_from",
        "version",
    ];
    let values = fields.iter().filter_map(|field| change.get(field));
    values
        .map(|it| it.to_string().replace('"', ""))
        .collect::<Vec<_>>()
        .join(" ")
}
