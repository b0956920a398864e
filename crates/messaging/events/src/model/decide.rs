//! Decides whether a command is accepted, from the command and the shard's state alone.

use std::collections::HashMap;

use source::{Code, Fault};
use wire::Seq;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::aggregate::Aggregate;
use super::command::{Append, Command, IdempotencyKey};
use super::fault::{self, Mismatch};
use super::record::{Change, Entry, Record};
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
    let (entries, idempotency) = match command {
        Command::Append {
            appends,
            idempotency,
        } => {
            let idempotency = idempotency.map(|id| (id, digest(appends)));
            // First, because a retry of an applied append fails its own expectation.
            if let Some((id, digest)) = idempotency
                && let Some(earlier) = earlier_result(appends, id, digest, state)?
            {
                return Ok(Decision::Replayed(earlier));
            }
            (append(appends, state)?, idempotency)
        }
        Command::Trim {
            key,
            expect,
            keep_from,
        } => {
            let (key, keep_from) = (key.as_str(), *keep_from);
            let aggregate = existing(key, *expect, state)?;
            if !(1..=aggregate.version).contains(&keep_from) {
                return Err(fault::trim_out_of_range(keep_from, aggregate.version));
            }
            if keep_from <= aggregate.floor {
                return Ok(Decision::Unchanged(vec![(&aggregate).into()]));
            }
            (
                vec![entry(key, &aggregate, Change::Trim { keep_from })],
                None,
            )
        }
        &Command::Delete {
            ref key,
            expect,
            recreate,
            continues,
        } => {
            let aggregate = existing(key.as_str(), expect, state)?;
            let change = Change::Delete {
                recreate,
                continues,
            };
            (vec![entry(key.as_str(), &aggregate, change)], None)
        }
    };
    Ok(match entries.is_empty() {
        true => Decision::Unchanged(Vec::new()),
        false => Decision::Commit(Record {
            at_ms,
            idempotency,
            entries,
        }),
    })
}

fn append<'c>(appends: &'c [Append], state: &mut Transaction<'_>) -> Result<Vec<Entry<'c>>, Fault> {
    let (mut entries, mut mismatches) = (Vec::new(), Vec::new());
    // The aggregates after the earlier batches of this command.
    let mut changed: HashMap<&str, Aggregate> = HashMap::new();
    for (
        index,
        Append {
            key,
            expect,
            events,
        },
    ) in appends.iter().enumerate()
    {
        let (key, is_guard) = (key.as_str(), events.is_empty());
        let mut aggregate = match changed.get(key) {
            Some(aggregate) => *aggregate,
            None => state.aggregate(key)?,
        };
        if !is_guard && aggregate.deleted.is_some_and(|it| !it.recreate) {
            return Err(fault::deleted(key, &aggregate));
        }
        if let Some(expected) = expect.filter(|it| !is_expected(&aggregate, *it, is_guard)) {
            let mut mismatch = Mismatch::new(key, expected, &state.aggregate(key)?);
            mismatch.pending_version = changed.get(key).map(|it| it.version);
            mismatches.push(mismatch);
            continue;
        }
        if is_guard {
            continue;
        }
        if !aggregate.is_live() {
            let floor = resumed_version(&aggregate) + 1;
            aggregate.incarnation += 1;
            entries.push(entry(key, &aggregate, Change::Create { floor }));
            aggregate.apply(&entries[entries.len() - 1], Seq::ZERO);
        }
        aggregate.version += 1;
        let (version, events) = (aggregate.version, &events.0[..]);
        entries.push(entry(key, &aggregate, Change::Write { version, events }));
        if index + 1 < appends.len() {
            changed.insert(key, aggregate);
        }
    }
    match mismatches.is_empty() {
        true => Ok(entries),
        false => Err(fault::conflict(mismatches)),
    }
}

const fn is_expected(aggregate: &Aggregate, expected: u64, is_guard: bool) -> bool {
    match aggregate.deleted {
        None => expected == aggregate.version,
        Some(_) => !is_guard && (expected == 0 || expected == resumed_version(aggregate)),
    }
}

/// The version that the first batch of the next incarnation follows.
const fn resumed_version(aggregate: &Aggregate) -> u64 {
    match aggregate.deleted {
        Some(deletion) if deletion.continues => aggregate.version,
        _ => 0,
    }
}

fn earlier_result(
    appends: &[Append],
    id: IdempotencyKey,
    digest: u64,
    state: &Transaction<'_>,
) -> Result<Option<Vec<Written>>, Fault> {
    let batches = appends.iter().filter(|it| !it.events.is_empty());
    let Some(key) = batches.map(|it| it.key.as_str()).min() else {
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

/// Covers the batches but not the expectations, which a client may refresh before it retries.
fn digest(appends: &[Append]) -> u64 {
    let batches = appends.iter().filter(|it| !it.events.is_empty());
    let parts = batches.flat_map(|it| [it.key.as_str().as_bytes(), &it.events.0]);
    parts.fold(0, |seed, part| xxh3_64_with_seed(part, seed))
}

fn existing(
    key: &str,
    expect: Option<u64>,
    state: &mut Transaction<'_>,
) -> Result<Aggregate, Fault> {
    let aggregate = state.aggregate(key)?;
    fault::require_live(key, &aggregate)?;
    match expect.filter(|expected| *expected != aggregate.version) {
        Some(expected) => Err(fault::conflict(vec![Mismatch::new(
            key, expected, &aggregate,
        )])),
        None => Ok(aggregate),
    }
}

const fn entry<'c>(key: &'c str, aggregate: &Aggregate, change: Change<'c>) -> Entry<'c> {
    Entry {
        key,
        incarnation: aggregate.incarnation,
        change,
    }
}
