//! One durable value, which changes only by compare-and-swap.

use async_nats::header::NATS_EXPECTED_LAST_SUBJECT_SEQUENCE;
use async_nats::jetstream::stream::{self, DiscardPolicy};
use async_nats::{HeaderMap, Request};
use bytes::Bytes;

use crate::connection::Bus;
use crate::error::Error;
use crate::log::{is_conflict, publish};

/// The part of `max_payload` that is left for headers.
const HEADER_BYTES: usize = 1024;

/// The value of one key, in a stream that keeps the last message of each.
#[derive(Debug)]
pub struct Register {
    bus: Bus,
    stream: stream::Config,
    subject: String,
    /// The message that was last read or written, or 0 if there was none.
    revision: u64,
}

impl Bus {
    /// The register `key` of the stream `name`, which its first read creates with `stream_bytes`.
    pub fn register(&self, name: &str, stream_bytes: i64, key: &str) -> Register {
        Register {
            bus: self.clone(),
            stream: stream::Config {
                name: format!("{}_{name}", self.name()),
                subjects: vec![format!("{}.*", self.subject(&[name]))],
                discard: DiscardPolicy::New,
                max_bytes: stream_bytes,
                max_messages_per_subject: 1,
                num_replicas: self.replicas(),
                ..stream::Config::default()
            },
            subject: self.subject(&[name, key]),
            revision: 0,
        }
    }
}

impl Register {
    /// The current value.
    pub async fn read(&mut self) -> Result<Option<Bytes>, Error> {
        let stored = self.bus.last_message(&self.stream, &self.subject).await?;
        self.revision = stored.as_ref().map_or(0, |message| message.seq);
        Ok(stored.map(|message| message.payload))
    }

    /// The size of the largest value that NATS accepts.
    pub fn value_bytes_max(&self) -> usize {
        self.bus.client().max_payload().saturating_sub(HEADER_BYTES)
    }

    /// Replaces the value that was last read or written. After an error, read it again.
    pub async fn write(&mut self, value: Bytes) -> Result<(), Error> {
        let mut headers = HeaderMap::new();
        headers.insert(
            NATS_EXPECTED_LAST_SUBJECT_SEQUENCE,
            self.revision.to_string(),
        );
        let request = Request::new().headers(headers).payload(value);
        match publish(&self.bus, &self.subject, request).await? {
            Ok(revision) => {
                self.revision = revision;
                Ok(())
            }
            Err(error) if is_conflict(&error) => {
                Err(Error::unavailable("another write came first"))
            }
            Err(error) => {
                let stream::Config { name, storage, .. } = &self.stream;
                Err(self.bus.write_error(name, *storage, error).await)
            }
        }
    }
}
