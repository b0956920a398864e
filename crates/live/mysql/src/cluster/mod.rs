//! One stream of the binary log for all nodes of a cluster, through the [`row_log`].
//!
//! ```text
//! node A leads     history a   records 10–20, 20–30
//! A is behind      history a   record 50–60      every node invalidates its tables at 50
//! A dies; B leads  history b   record 90–90      every node starts a new stream, at the log's end
//! ```
//!
//! Nothing keeps the server's log for us, and a reset or restored one can repeat positions. So each
//! turn starts at the end, under a new history. Each node asks the server itself which commits are
//! visible, and skips ahead by itself if the records are late.

mod follower;
mod leader;

use std::sync::Mutex;

use bus::Bus;
use database::Error;
use mutex::lock;
use row_log::RowLog;
use tokio::sync::watch;
use wire::Cursor;

use crate::binlog::Transaction;
use crate::client::Server;
use crate::engine::Mysql;
pub(crate) use follower::Follower;

pub(crate) const NO_LEADER: &str = "no node of the cluster publishes the binary log";

/// Its origin is the history: a random number, a space, and the [`source_name`].
pub(crate) type Record = row_log::Record<Transaction>;

/// This node's part in a cluster.
pub(crate) struct Member {
    pub(crate) log: RowLog,
    /// True unless the server or the configuration prevents a stream.
    pub(crate) can_stream: watch::Sender<bool>,
    /// That of the stream that started last.
    pub(crate) history: Mutex<String>,
    /// Where the log ended when this node last gave up waiting for a record.
    silent_at: Mutex<Option<Cursor>>,
}

impl Member {
    /// True if no record has been appended since this node gave up waiting for one.
    pub(crate) async fn lacks_leader(&self) -> Result<bool, Error> {
        let Some(silent_at) = lock(&self.silent_at).clone() else {
            return Ok(false);
        };
        Ok(self.log.end().await? == silent_at)
    }
}

impl Mysql {
    /// Follows the log of a cluster instead of a stream of its own. The caller must run
    /// [`lead`](Self::lead).
    pub async fn join(mut self, bus: &Bus) -> Result<Self, bus::Error> {
        self.member = Some(Member {
            log: RowLog::open(bus).await?,
            can_stream: watch::Sender::new(false),
            history: Mutex::default(),
            silent_at: Mutex::default(),
        });
        Ok(self)
    }
}

/// Nodes can share records only if they agree about this.
fn source_name(server: &Server, database: &str) -> String {
    format!("{} {} {database}", server.id, server.replication_id)
}
