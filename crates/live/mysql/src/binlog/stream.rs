//! Asks where the server's binary log ends, and receives the events from there as a replica does.

use database::Error;
use futures_util::StreamExt;
use mysql_async::{BinlogStream, BinlogStreamRequest};

use super::{Event, position};
use crate::client::{Connection, Flavor, Server, classify, unexpected_response};

/// The server notices that we have left only when it sends something, so it is asked for a
/// heartbeat every five seconds. Without the capability, MariaDB rewrites its GTID events.
const SETTINGS: &str = "set @master_heartbeat_period = 5000000000, \
    @source_heartbeat_period = 5000000000, @mariadb_slave_capability = 4";

/// A position between two transactions, after every commit that was visible when it was read.
#[derive(Clone, Debug)]
pub(crate) struct LogEnd {
    pub(crate) position: u64,
    pub(crate) file: String,
    offset: u64,
    /// `binlog_do_db`, with commas.
    included: String,
    /// `binlog_ignore_db`.
    excluded: String,
}

pub(crate) struct Events(BinlogStream);

impl LogEnd {
    pub(crate) async fn read(connection: &mut Connection) -> Result<Self, Error> {
        let sql = match connection.server.flavor {
            Flavor::Mysql if connection.server.version >= (8, 2, 0) => "show binary log status",
            Flavor::Mysql | Flavor::Mariadb => "show master status",
        };
        let [file, offset, included, excluded] = connection.query_one(sql).await?;
        let offset = offset.parse().map_err(|_| unexpected_response())?;
        Ok(Self {
            position: position(&file, offset).ok_or_else(unexpected_response)?,
            file,
            offset,
            included,
            excluded,
        })
    }

    /// Fails unless the log is that of `server`, and still reaches to `head`.
    pub(crate) async fn read_after(
        connection: &mut Connection,
        server: &Server,
        head: u64,
    ) -> Result<Self, Error> {
        connection.check_server(server)?;
        let end = Self::read(connection).await?;
        if end.position < head {
            return Err(Error::Unavailable("the binary log was reset".into()));
        }
        Ok(end)
    }

    /// True if the server keeps the writes to some databases out of the log.
    pub(crate) const fn is_filtered(&self) -> bool {
        !self.included.is_empty() || !self.excluded.is_empty()
    }

    /// False if the server's filters keep the writes to `database` out of the log.
    pub(crate) fn includes(&self, database: &str) -> bool {
        let is_in = |list: &str| list.split(',').any(|name| name == database);
        is_in(&self.included) || self.included.is_empty() && !is_in(&self.excluded)
    }
}

impl<'a> From<&'a mysql_async::binlog::events::Event> for Event<'a> {
    fn from(event: &'a mysql_async::binlog::events::Event) -> Self {
        Self {
            type_code: event.header().event_type_raw(),
            end: event.header().log_pos(),
            body: event.data(),
        }
    }
}

impl Events {
    /// Returns once the server has accepted the request.
    pub(crate) async fn open(mut connection: Connection, start: &LogEnd) -> Result<Self, Error> {
        connection.execute(SETTINGS).await?;
        // The server disconnects a replica that has the same ID. Real ones have low numbers.
        let random = getrandom::u32().expect("the system provides random numbers");
        let request = BinlogStreamRequest::new(random | 1 << 31)
            .with_filename(start.file.as_bytes())
            .with_pos(start.offset);
        connection.into_binlog(request).await.map(Self)
    }

    pub(crate) async fn next(&mut self) -> Result<mysql_async::binlog::events::Event, Error> {
        // The events of a compressed transaction come without I/O, which would otherwise yield.
        tokio::task::coop::consume_budget().await;
        let ended = || Error::Unavailable("the server has ended the binary log's stream".into());
        self.0.next().await.ok_or_else(ended)?.map_err(classify)
    }
}
