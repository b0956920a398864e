//! Decides whether a command is accepted, from the command and the shard's state alone.

use std::collections::HashMap;

use source::{Code, Fault};
use wire::Seq;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::aggregate::Aggregate;
use super::command::{Command, Effect, Expect, IdempotencyKey, Write};
use super::fault::{self, Mismatch};
use super::horizon::Expiry;
use super::record::{Change, Entry, Marker, Record};
use super::transaction::{Transaction, Written};

/// An accepted command.
pub(crate) enum Decision<'c> {
    /// This record must be written.
    Commit(Record<'c>),
    /// It was applied before, with this result.
    Replayed(Vec<Written>),
    /// There is nothing to write: it has only guards, or its trim has no effect.
    Unchanged(Vec<Written>),
}

/// Decides `command` at the time `at_ms`. It changes no state.
pub(crate) fn decide<'c>(
    command: &'c Command,
    state: &mut Transaction<'_>,
    at_ms: i64,
) -> Result<Decision<'c>, Fault> {
    if let [write] = &command.writes[..]
        && let Effect::Expire(expiry) = &write.effect
    {
        return Ok(decide_expiry(expiry, state, at_ms));
    }
    let idempotency = command.idempotency.map(|id| (id, digest(command)));
    // First, because a retry of an applied command fails its own expectation.
    if let Some((id, digest)) = idempotency
        && let Some(earlier) = earlier_result(command, id, digest, state)?
    {
        return Ok(Decision::Replayed(earlier));
    }
    let entries = entries(&command.writes, state)?;
    // With a key, even a trim without effect needs a record. Otherwise its retry would be decided
    // again, perhaps against a later incarnation.
    if let ([entry], None) = (&entries[..], idempotency)
        && let Change::Trim { keep_from } = entry.change
    {
        let aggregate = state.aggregate(entry.key)?;
        if keep_from == aggregate.floor {
            return Ok(Decision::Unchanged(vec![(&aggregate).into()]));
        }
    }
    Ok(match entries.is_empty() {
        true => Decision::Unchanged(Vec::new()),
        false => Decision::Commit(Record {
            at_ms,
            idempotency,
            entries,
            marker: None,
        }),
    })
}

/// The record has the whole horizon, so that compaction can drop the one before it.
fn decide_expiry<'c>(expiry: &Expiry, state: &Transaction<'_>, at_ms: i64) -> Decision<'c> {
    let before = state.named_horizon(&expiry.name);
    let mut expiry = expiry.clone();
    expiry.horizon = before.join(expiry.horizon);
    if expiry.horizon == before {
        return Decision::Unchanged(Vec::new());
    }
    expiry.horizon.seq = state.last().next().get();
    Decision::Commit(Record::with_marker(at_ms, Marker::Expiry(expiry)))
}

fn entries<'c>(writes: &'c [Write], state: &mut Transaction<'_>) -> Result<Vec<Entry<'c>>, Fault> {
    let mut entries = Vec::new();
    let mut mismatches = Vec::new();
    // The aggregates after the earlier writes of this command.
    let mut changed: HashMap<&str, Aggregate> = HashMap::new();
    for (index, write) in writes.iter().enumerate() {
        let key = write.key.as_str();
        let pending = changed.get(key).copied();
        let mut aggregate = pending.map_or_else(|| state.aggregate(key), Ok)?;
        check_existence(write, &aggregate)?;
        if !is_expected(&aggregate, write) {
            let committed = state.aggregate(key)?;
            mismatches.push(Mismatch::new(key, write.expect, &committed, pending));
            continue;
        }
        let change = match write.effect {
            Effect::Guard | Effect::Expire(_) => continue,
            Effect::Append(ref events) => {
                if !aggregate.is_live() {
                    let floor = resumed_version(&aggregate) + 1;
                    if aggregate.incarnation == 0 {
                        aggregate.incarnation = state.horizon(key).incarnation;
                    }
                    aggregate.incarnation += 1;
                    entries.push(entry(key, &aggregate, Change::Create { floor }));
                    aggregate.apply(&entries[entries.len() - 1], Seq::ZERO);
                }
                Change::Write {
                    version: aggregate.version + 1,
                    events: &events.0,
                }
            }
            Effect::Trim { keep_from } if !(1..=aggregate.version).contains(&keep_from) => {
                return Err(fault::trim_out_of_range(keep_from, aggregate.version));
            }
            Effect::Trim { keep_from } => Change::Trim {
                keep_from: keep_from.max(aggregate.floor),
            },
            Effect::Delete {
                recreate,
                continues,
            } => Change::Delete {
                recreate,
                continues,
            },
        };
        entries.push(entry(key, &aggregate, change));
        if index + 1 < writes.len() {
            aggregate.apply(&entries[entries.len() - 1], Seq::ZERO);
            changed.insert(key, aggregate);
        }
    }
    match mismatches.is_empty() {
        true => Ok(entries),
        false => Err(fault::conflict(mismatches)),
    }
}

/// Rejects a write that no expectation could make valid.
fn check_existence(write: &Write, aggregate: &Aggregate) -> Result<(), Fault> {
    let key = write.key.as_str();
    let is_final = aggregate.deleted.is_some_and(|deletion| !deletion.recreate);
    match write.effect {
        Effect::Append(_) if is_final => Err(fault::deleted(key, aggregate)),
        Effect::Append(_) | Effect::Guard | Effect::Expire(_) => Ok(()),
        Effect::Trim { .. } | Effect::Delete { .. } => fault::require_live(key, aggregate),
    }
}

fn is_expected(aggregate: &Aggregate, write: &Write) -> bool {
    let Expect {
        version,
        incarnation,
    } = write.expect;
    let has_version = |expected| match aggregate.deleted {
        None => expected == aggregate.version,
        Some(_) => expected == 0 || expected == resumed_version(aggregate),
    };
    let is_guard_of_deleted = write.effect == Effect::Guard && aggregate.deleted.is_some();
    !is_guard_of_deleted
        && version.is_none_or(has_version)
        && incarnation.is_none_or(|expected| expected == aggregate.live_incarnation())
}

/// The version that the first batch of the next incarnation follows.
const fn resumed_version(aggregate: &Aggregate) -> u64 {
    match aggregate.deleted {
        Some(deletion) if deletion.continues => aggregate.version,
        _ => 0,
    }
}

fn earlier_result(
    command: &Command,
    id: IdempotencyKey,
    digest: u64,
    state: &Transaction<'_>,
) -> Result<Option<Vec<Written>>, Fault> {
    let Some(key) = command.changes().map(|write| write.key.as_str()).min() else {
        return Ok(None);
    };
    let highest = match id.sequence {
        Some(_) => state.highest_sequence(key, id)?,
        None => None,
    };
    if id.sequence > highest {
        return Ok(None);
    }
    match (state.receipt(key, id)?, highest) {
        (Some(receipt), _) if receipt.digest == digest => Ok(Some(receipt.batches)),
        (Some(_), _) => Err(Code::IdempotencyKeyReused.into()),
        (None, Some(highest)) => Err(fault::superseded(key, id.sequence.unwrap_or(0), highest)),
        (None, None) => Ok(None),
    }
}

/// Covers the changes but not the expectations, which a client may refresh before it retries.
///
/// The journal stores it. A batch never starts with a zero byte, which would be an empty type.
fn digest(command: &Command) -> u64 {
    command.changes().fold(0, |seed, write| {
        let seed = xxh3_64_with_seed(write.key.as_str().as_bytes(), seed);
        let effect: &[u8] = match write.effect {
            Effect::Guard | Effect::Expire(_) => &[],
            Effect::Append(ref events) => &events.0,
            Effect::Trim { keep_from } => &[&[0, 2][..], &keep_from.to_le_bytes()].concat(),
            Effect::Delete {
                recreate,
                continues,
            } => &[0, 3, recreate.into(), continues.into()],
        };
        xxh3_64_with_seed(effect, seed)
    })
}

const fn entry<'c>(key: &'c str, aggregate: &Aggregate, change: Change<'c>) -> Entry<'c> {
    Entry {
        key,
        incarnation: aggregate.incarnation,
        change,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are from the C library of XXH3, for the bytes that `docs/formats.md` lists.
    #[test]
    fn the_stored_digests_of_a_trim_and_a_delete_never_change() {
        let of = |effect| digest(&Write::new("a/b/c".parse().unwrap(), Some(1), effect).into());
        let delete = Effect::delete(Some(true), false).unwrap();
        assert_eq!(of(Effect::Trim { keep_from: 4 }), 0x4d04_37d9_39a9_c34a);
        assert_eq!(of(delete), 0x4f8b_4968_0cca_2f71);
    }
}
