//! The encoding of forwarded commands, which nodes of different releases exchange.
//!
//! Releases up to 0.5 know three kinds of command, and a command that one of them can express is
//! sent as that kind. Any other is sent as a fourth, so that an old writer cannot apply it without
//! its key or its incarnation:
//!
//! ```text
//! new node   forwards a delete with a key
//! old node   cannot decode the batch, and does not respond
//! new node   times out, claims the shard, and decides the delete itself
//! old node   applies the record, whose format is unchanged, and forwards its own commands
//! ```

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
    Other(Arc<Command>),
}

pub(super) fn pack_batch(batch: &Batch) -> Vec<u8> {
    let encoded = batch.iter().map(|(number, command)| {
        let other = || Encoded::Other(command.clone());
        (number, Encoded::released(command).unwrap_or_else(other))
    });
    pack(&Vec::from_iter(encoded))
}

pub(super) fn unpack_batch(bytes: &[u8]) -> Option<Batch> {
    let encoded: Vec<(u64, Encoded)> = unpack(bytes)?;
    let commands = (encoded.into_iter()).map(|(number, command)| (number, command.decode()));
    Some(commands.collect())
}

impl Encoded {
    /// `command` as one of the first three kinds, if that loses nothing.
    fn released(command: &Command) -> Option<Self> {
        let is_alone = command.writes.len() == 1 && command.idempotency.is_none();
        let mut appends = Vec::new();
        for write in &command.writes {
            if write.expect.incarnation.is_some() {
                return None;
            }
            let key = write.key.clone();
            let version = write.expect.version;
            match write.effect {
                Effect::Guard => appends.push((key, version, Events::default())),
                Effect::Append(ref events) => appends.push((key, version, events.clone())),
                Effect::Expire(_) => return None,
                Effect::Trim { keep_from } => {
                    return is_alone.then_some(Self::Trim {
                        key,
                        version,
                        keep_from,
                    });
                }
                Effect::Delete {
                    recreate,
                    continues,
                } => {
                    return is_alone.then_some(Self::Delete {
                        key,
                        version,
                        recreate,
                        continues,
                    });
                }
            }
        }
        Some(Self::Append {
            appends,
            idempotency: command.idempotency,
        })
    }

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
            Self::Other(command) => return command,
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

    /// The bytes after the format, the batch's length and the ticket number.
    fn encode(writes: &[Write], idempotency: Option<IdempotencyKey>) -> Vec<u8> {
        let command = Command {
            writes: writes.to_vec(),
            idempotency,
        };
        let batch = vec![(9, Arc::new(command))];
        let bytes = pack_batch(&batch);
        assert_eq!(unpack_batch(&bytes), Some(batch));
        bytes.strip_prefix(&[1, 1, 9]).unwrap().to_vec()
    }

    #[test]
    fn what_a_release_could_forward_keeps_its_encoding() {
        let appends = b"\0\x02\x05a/b/c\x01\x05\x02xy\x05a/b/c\x01\x05\0\x01";
        assert_eq!(
            encode(&[append(), write(Effect::Guard)], Some(KEY)),
            [&appends[..], &[7; 16], &[1, 8]].concat()
        );
        assert_eq!(encode(&[write(TRIM)], None), b"\x01\x05a/b/c\x01\x05\x04");
        assert_eq!(
            encode(&[write(DELETE)], None),
            b"\x02\x05a/b/c\x01\x05\x01\0"
        );
    }

    #[test]
    fn any_other_command_is_of_a_kind_that_an_old_writer_rejects() {
        let mut incarnate = append();
        incarnate.expect.incarnation = Some(6);
        assert_eq!(
            encode(&[incarnate], None),
            b"\x03\x01\x05a/b/c\x01\x05\x01\x06\x01\x02xy\0"
        );
        for removal in [TRIM, DELETE].map(write) {
            assert_eq!(encode(&[append(), removal.clone()], None)[0], 3);
            assert_eq!(encode(&[removal], Some(KEY))[0], 3);
        }
    }
}
