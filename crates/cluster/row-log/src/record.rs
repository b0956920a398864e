//! The records of the log, and their encoding.

use database::Error;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A committed transaction in the form of one kind of database. It does not depend on earlier
/// records, or on the schema and configuration of the node that wrote it.
pub trait Transaction: Serialize + DeserializeOwned {
    /// The first byte of a record, which names both that kind and the version of the encoding.
    const FORMAT: u8;
}

/// The transactions that committed after `from`, up to and including `to`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record<T> {
    /// Positions can be compared only among records with the same origin.
    pub origin: String,
    /// The position before the record.
    pub from: u64,
    /// The position after it. Equal to `from` in a heartbeat.
    pub to: u64,
    /// In commit order.
    pub transactions: Vec<T>,
}

impl<T: Transaction> Record<T> {
    /// A record without progress.
    pub const fn at(origin: String, position: u64) -> Self {
        Self {
            origin,
            from: position,
            to: position,
            transactions: Vec::new(),
        }
    }

    /// Returns it, and leaves the empty record that follows it.
    #[must_use]
    pub fn take(&mut self) -> Self {
        let next = Self::at(self.origin.clone(), self.to);
        std::mem::replace(self, next)
    }

    /// True unless it is a heartbeat.
    pub const fn has_progress(&self) -> bool {
        self.to > self.from
    }

    /// Encodes it as `docs/formats.md` describes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![T::FORMAT];
        postcard::to_extend(self, &mut bytes).expect("a record is plain data");
        bytes
    }

    /// Fails if the record is damaged or has another format.
    pub fn decode(data: &[u8]) -> Result<Self, Error> {
        let problem = match data {
            [format, body @ ..] if *format == T::FORMAT => match postcard::from_bytes(body) {
                Ok(record) => return Ok(record),
                Err(error) => format!("is damaged: {error:?}"),
            },
            [format, ..] => format!(
                "has the unknown format {format}; upgrade this node, and give all nodes the same \
                 database"
            ),
            [] => "is empty".to_owned(),
        };
        Err(Error::Unavailable(format!(
            "a record in the cluster's stream of row changes {problem}"
        )))
    }
}
