//! Receives the records of one history.

use std::convert::Infallible;
use std::time::Duration;

use broker::OUTAGE_GRACE;
use database::Error;
use mutex::lock;
use row_log::Reader;
use tokio::time::timeout;

use super::{Member, NO_LEADER, Record, source_name};
use crate::binlog::LogEnd;
use crate::delivery::Delivery;
use crate::engine::Mysql;

/// By then, the reader has failed if this node is cut off, and otherwise has logged the silence.
const SILENCE_MAX: Duration = OUTAGE_GRACE.saturating_add(Duration::from_secs(2));

pub(crate) struct Follower<'a> {
    member: &'a Member,
    reader: Reader,
    pub(crate) history: String,
    /// The position after which it has every record.
    pub(crate) start: u64,
}

impl<'a> Follower<'a> {
    /// Waits for the leader's next record, and starts at the end of the server's log.
    pub(crate) async fn open(
        mysql: &Mysql,
        member: &'a Member,
        delivery: &Delivery,
    ) -> Result<Self, Error> {
        let mut reader = member.log.reader().await?;
        let first = receive(member, &mut reader).await?;
        let own = source_name(&delivery.server, &mysql.connector.address.database);
        let (_, leaders) = first.origin.split_once(' ').unwrap_or_default();
        if leaders != own {
            return Err(Error::Unavailable(format!(
                "this node uses the server and database `{own}`, and the one that reads the binary \
                 log `{leaders}`; unless the database is failing over, give all nodes the same \
                 `database.url`"
            )));
        }
        let mut connection = mysql.control.lease().await?;
        let end = LogEnd::read_after(&mut connection, &delivery.server, first.to).await?;
        lock(&member.history).clone_from(&first.origin);
        Ok(Self {
            member,
            reader,
            history: first.origin,
            start: end.position,
        })
    }

    pub(crate) async fn run(
        mut self,
        delivery: &Delivery,
        bytes_max: usize,
    ) -> Result<Infallible, Error> {
        loop {
            let record = receive(self.member, &mut self.reader).await?;
            if record.origin != self.history {
                let message = "a node has begun a new turn at reading the binary log";
                return Err(Error::Unavailable(message.into()));
            }
            delivery.skip_to(record.from);
            for transaction in &record.transactions {
                delivery.push_transaction(transaction, bytes_max)?;
            }
        }
    }
}

async fn receive(member: &Member, reader: &mut Reader) -> Result<Record, Error> {
    if let Ok(received) = timeout(SILENCE_MAX, reader.receive()).await {
        return received;
    }
    let end = member.log.end().await?;
    *lock(&member.silent_at) = Some(end);
    Err(Error::Unavailable(NO_LEADER.into()))
}
