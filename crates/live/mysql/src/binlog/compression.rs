//! Refuses a compressed transaction that is too large, before it is received.
//!
//! `mysql_async` inflates a transaction whole as soon as it arrives, and a few kilobytes can become
//! a hundred megabytes. The GTID event before it has only its compressed length. So if that length
//! could hide too much, the server is asked for the other one.

use std::sync::atomic::{AtomicBool, Ordering};

use database::Error;
use mysql_async::binlog::events::{Event, EventData};

use super::framer::Kind;
use crate::client::{Connection, Flavor, Pool};

/// Zstandard needs four bytes to repeat one for 128 KiB.
const RATIO_MAX: u64 = 32_768;

/// A session can turn compression on for itself. Until one has, asking about smaller transactions
/// than this would only load the servers that never compress.
const SUSPECT_BYTES: u64 = 16 << 10;

pub(crate) struct CompressionGuard<'a> {
    control: &'a Pool,
    /// True if the server is known to compress. It outlasts a stream.
    is_in_use: &'a AtomicBool,
    /// The file that the stream is in.
    file: String,
    bytes_max: u64,
}

impl<'a> CompressionGuard<'a> {
    pub(crate) async fn new(
        connection: &mut Connection,
        control: &'a Pool,
        is_in_use: &'a AtomicBool,
        file: &str,
        bytes_max: usize,
    ) -> Result<Self, Error> {
        if connection.server.flavor == Flavor::Mysql {
            let sql = "show global variables like 'binlog\\_transaction\\_compression'";
            let rows = connection.query(sql).await?;
            let is_on = rows.iter().any(|[_, value]| value == "ON");
            is_in_use.fetch_or(is_on, Ordering::Relaxed);
        }
        Ok(Self {
            control,
            is_in_use,
            file: file.to_owned(),
            bytes_max: bytes_max as u64,
        })
    }

    /// Takes each event. Fails with [`Error::TooLarge`] if the next one must not be received.
    pub(crate) async fn check(&mut self, event: &Event) -> Result<(), Error> {
        let end = event.header().log_pos();
        match Kind::of(event.header().event_type_raw()) {
            Kind::Payload => self.is_in_use.store(true, Ordering::Relaxed),
            Kind::Rotate if end != 0 => {
                let name = event.data().get(8..).unwrap_or_default();
                self.file = String::from_utf8_lossy(name).into_owned();
            }
            Kind::Gtid if self.is_suspect(event) => return Box::pin(self.measure(end)).await,
            _ => {}
        }
        Ok(())
    }

    fn is_suspect(&self, event: &Event) -> bool {
        let length = match event.read_data() {
            Ok(Some(EventData::GtidEvent(gtid))) => gtid.tx_length(),
            Ok(Some(EventData::AnonymousGtidEvent(anonymous))) => anonymous.0.tx_length(),
            _ => u64::MAX,
        };
        let remaining = length.saturating_sub(event.header().event_size().into());
        match self.is_in_use.load(Ordering::Relaxed) {
            true => remaining > self.bytes_max / RATIO_MAX,
            false => remaining > SUSPECT_BYTES,
        }
    }

    async fn measure(&self, offset: u32) -> Result<(), Error> {
        let file = self.file.replace('\\', "\\\\").replace('\'', "''");
        let sql = format!("show binlog events in '{file}' from {offset} limit 1");
        let [.., event_type, _, _, info] =
            match self.control.lease().await?.query_one::<6>(&sql).await {
                // The file has been purged, or the offset is beyond 4 GiB.
                Err(Error::Sql(_)) => return Err(Error::TooLarge),
                row => row?,
            };
        if event_type != "Transaction_payload" {
            return Ok(());
        }
        self.is_in_use.store(true, Ordering::Relaxed);
        match inflated_bytes(&info) {
            Some(bytes) if bytes <= self.bytes_max => Ok(()),
            _ => Err(Error::TooLarge),
        }
    }
}

/// Reads a text such as `compression='ZSTD', decompressed_size=214 bytes`.
fn inflated_bytes(info: &str) -> Option<u64> {
    let (_, rest) = info.split_once("decompressed_size=")?;
    rest.split(' ').next()?.parse().ok()
}
