//! This node's own stream of the binary log, which is given up when it is cheaper to skip ahead.

use database::Error;
use mysql_async::binlog::events::Event;
use tokio::sync::Notify;
use tracing::info;

use crate::binlog::{CompressionGuard, Events, LogEnd};
use crate::client::Server;
use crate::engine::Mysql;

/// An event can be this large, however low the limit for a transaction's changes is.
const EVENT_BYTES_MIN: usize = 1 << 20;

pub(crate) struct Source<'a> {
    /// The position before its first event.
    pub(crate) start: u64,
    events: Events,
    compression: CompressionGuard<'a>,
}

impl<'a> Source<'a> {
    /// Starts at the end of the log of `server`, which is known to have reached `head`.
    pub(crate) async fn open(mysql: &'a Mysql, server: &Server, head: u64) -> Result<Self, Error> {
        let options = mysql.connector.options;
        let bytes_max = options.transaction_bytes.max(EVENT_BYTES_MIN);
        let mut connection = Box::pin(mysql.connector.connect(bytes_max)).await?;
        let end = LogEnd::read_after(&mut connection, server, head).await?;
        let compression = CompressionGuard::new(
            &mut connection,
            &mysql.control,
            &mysql.is_compression_in_use,
            &end.file,
            bytes_max,
        );
        Ok(Self {
            start: end.position,
            compression: compression.await?,
            events: Box::pin(Events::open(connection, &end)).await?,
        })
    }

    /// Returns `None` if the caller must open a new source, and invalidate what lies before that.
    pub(crate) async fn next(&mut self, must_skip: &Notify) -> Result<Option<Event>, Error> {
        let receive = async {
            let event = self.events.next().await?;
            self.compression.check(&event).await.map(|()| event)
        };
        let cause = tokio::select! {
            biased;
            () = must_skip.notified() => "is ahead of the stream by seconds",
            received = receive => match received {
                Err(Error::TooLarge) => "has an event that is too large to decode",
                received => return received.map(Some),
            },
        };
        info!("the binary log {cause}; skipping to its end, and reading every result again");
        Ok(None)
    }
}
