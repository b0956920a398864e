//! The encoding of the commands that a node forwards to a shard's writer.
//!
//! A node sends only [`Encoded::Command`]. Nodes of 0.6.0 also send the other three kinds during a
//! rolling upgrade, so the release after the next can delete their readers.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::format::{pack, unpack};
use super::replica::Batch;
use crate::model::{Command, Effect, Events, IdempotencyKey, Key, Write};

/// The order of the variants and of their fields is the format.
#[derive(Serialize, Deserialize)]
enum Encoded {
    Append {
        /// Each with its expected version. A guard has no events.
        appends: Vec<(Key, Option<u64>, Events)>,
        idempotency: Option<IdempotencyKey>,
    },
    Trim {
        key: Key,
        version: Option<u64>,
        keep_from: u64,
    },
    Delete {
        key: Key,
        version: Option<u64>,
        recreate: bool,
        continues: bool,
    },
    Command(Arc<Command>),
}

pub(super) fn pack_batch(batch: &Batch) -> Vec<u8> {
    let encoded = batch
        .iter()
        .map(|(number, command)| (number, Encoded::Command(command.clone())));
    pack(&Vec::from_iter(encoded))
}

pub(super) fn unpack_batch(bytes: &[u8]) -> Option<Batch> {
    let encoded: Vec<(u64, Encoded)> = unpack(bytes)?;
    let commands = (encoded.into_iter()).map(|(number, command)| (number, command.decode()));
    Some(commands.collect())
}

impl Encoded {
    fn decode(self) -> Arc<Command> {
        Arc::new(match self {
            Self::Append {
                appends,
                idempotency,
            } => {
                let write =
                    |(key, version, events)| Write::new(key, version, Effect::append(events));
                Command {
                    writes: appends.into_iter().map(write).collect(),
                    idempotency,
                }
            }
            Self::Trim {
                key,
                version,
                keep_from,
            } => Write::new(key, version, Effect::Trim { keep_from }).into(),
            Self::Delete {
                key,
                version,
                recreate,
                continues,
            } => {
                let effect = Effect::Delete {
                    recreate,
                    continues,
                };
                Write::new(key, version, effect).into()
            }
            Self::Command(command) => return command,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: IdempotencyKey = IdempotencyKey {
        client: [7; 16],
        sequence: Some(8),
    };
    const TRIM: Effect = Effect::Trim { keep_from: 4 };
    const DELETE: Effect = Effect::Delete {
        recreate: true,
        continues: false,
    };

    fn write(effect: Effect) -> Write {
        Write::new("a/b/c".parse().unwrap(), Some(5), effect)
    }

    fn append() -> Write {
        write(Effect::Append(Events(b"xy".to_vec())))
    }

    fn batch(writes: &[Write], idempotency: Option<IdempotencyKey>) -> Batch {
        let command = Command {
            writes: writes.to_vec(),
            idempotency,
        };
        vec![(9, Arc::new(command))]
    }

    /// Adds the format, the batch's length and the ticket number.
    fn packed(command: &[u8]) -> Vec<u8> {
        [&[1, 1, 9], command].concat()
    }

    #[test]
    fn a_command_is_read_and_written() {
        let mut append = append();
        append.expect.incarnation = Some(6);
        let batch = batch(&[append], None);
        let bytes = packed(b"\x03\x01\x05a/b/c\x01\x05\x01\x06\x01\x02xy\0");
        assert_eq!(pack_batch(&batch), bytes);
        assert_eq!(unpack_batch(&bytes), Some(batch));
    }

    #[test]
    fn the_other_kinds_are_read_and_forwarded_as_commands() {
        let appends = b"\0\x02\x05a/b/c\x01\x05\x02xy\x05a/b/c\x01\x05\0\x01";
        for (bytes, batch) in [
            (
                &[&appends[..], &[7; 16], &[1, 8]].concat()[..],
                batch(&[append(), write(Effect::Guard)], Some(KEY)),
            ),
            (b"\x01\x05a/b/c\x01\x05\x04", batch(&[write(TRIM)], None)),
            (
                b"\x02\x05a/b/c\x01\x05\x01\0",
                batch(&[write(DELETE)], None),
            ),
        ] {
            assert_eq!(unpack_batch(&packed(bytes)).as_ref(), Some(&batch));
            assert_eq!(unpack_batch(&pack_batch(&batch)), Some(batch));
        }
    }
}
