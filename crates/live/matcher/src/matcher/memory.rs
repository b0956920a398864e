//! Charges each result to a caller, and ends those of a caller who holds too much.
//!
//! A result is charged to the first who has asked for it, divided by the number of callers who
//! have. So if Ann opens a list that twenty others show too, and then forty of her own:
//!
//! ```text
//! the list      16 MiB, of which under 1 is charged to Ann
//! her own       16 MiB each; the largest end first, and the list stays
//! ```

use std::cmp::Reverse;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use quota::{Account, Charge, Memory};
use source::{Code, Fault, RETRY_SOON};

use super::{Matcher, SMALL_BYTES_MAX};
use crate::results::window::Window;
use crate::scheduling::Read;

/// Besides its values, a row has its key, its digest and its entries in the index.
const ROW_BYTES: usize = 256;

/// Sizes are rounded up to this, which covers the instance, and spares most commits a lock.
const GRANULE_BYTES: usize = 4 << 10;

/// New rows are also in the database's response and in a frame, until that is sent.
const BRIEF_COPIES: usize = 2;

/// The largest holders are looked for whenever results have grown by this part of the budget.
const GROWTH_PER_SHED: u64 = 256;

/// The memory of one instance.
#[derive(Debug)]
pub(super) struct Footprint {
    charge: Charge,
    bytes: usize,
    /// One bit for each caller who has asked for it, chosen by a hash.
    callers: u64,
}

impl Footprint {
    pub(super) fn new(memory: &Memory, caller: &Account) -> Self {
        Self {
            charge: memory.charge(caller.clone(), GRANULE_BYTES),
            bytes: GRANULE_BYTES,
            callers: bit_of(caller),
        }
    }

    /// The first to ask for it, whose turns its reads take.
    pub(super) const fn caller(&self) -> &Account {
        self.charge.account()
    }

    pub(super) fn share_with(&mut self, caller: &Account) {
        self.callers |= bit_of(caller);
        self.resize(self.bytes);
    }

    /// Counts `bytes` that a large commit adds, unless the caller has no room for them. They are
    /// then never copied, so they must not make the server look full to others.
    pub(super) fn can_grow(&self, bytes: usize, memory: &Memory) -> bool {
        let has_room = memory.admits(self.caller(), BRIEF_COPIES * bytes);
        if has_room {
            memory.charge_briefly(self.caller(), BRIEF_COPIES * bytes);
        }
        has_room
    }

    /// Returns by how much it has grown.
    pub(super) fn resize_window(&mut self, window: &Window) -> usize {
        self.resize(window.bytes() + ROW_BYTES * window.visible().len())
    }

    /// Returns by how much it has grown.
    pub(super) fn resize_read(&mut self, read: &Read, memory: &Memory) -> usize {
        let rows = &read.contents.rows;
        let kept_bytes = match read.query.is_recorded() {
            true => 0,
            false => rows.bytes + ROW_BYTES * rows.records.len(),
        };
        let grown_bytes = self.resize(kept_bytes + read.contents.read_set.bytes());
        if grown_bytes > SMALL_BYTES_MAX {
            memory.charge_briefly(self.caller(), BRIEF_COPIES * grown_bytes.min(rows.bytes));
        }
        grown_bytes
    }

    fn resize(&mut self, bytes: usize) -> usize {
        let bytes = bytes.max(1).next_multiple_of(GRANULE_BYTES);
        self.charge.set(bytes / self.callers.count_ones() as usize);
        bytes.saturating_sub(std::mem::replace(&mut self.bytes, bytes))
    }
}

fn bit_of(caller: &Account) -> u64 {
    1 << (BuildHasherDefault::<DefaultHasher>::new().hash_one(caller) % 64)
}

impl Matcher {
    /// Charges later results to `memory`, and keeps to its budget.
    pub fn limit_memory(&mut self, memory: Memory) {
        self.memory = memory;
    }

    /// Reads can outpace the encoding of their snapshots, so those still to come count too.
    pub(super) fn unsent_bytes(&mut self) -> usize {
        let instances = &self.instances;
        self.unsent.retain(|id| {
            instances
                .get(id)
                .is_some_and(|instance| !instance.output.is_sent())
        });
        let bytes: usize = self.unsent.iter().map(|id| instances[id].bytes).sum();
        BRIEF_COPIES * bytes
    }

    pub(super) fn shed_after_growth(&mut self) {
        if self.grown_bytes as u64 > self.memory.budget_bytes() / GROWTH_PER_SHED {
            self.shed();
        }
    }

    /// Ends the largest results of each caller who must give memory back.
    pub(super) fn shed(&mut self) {
        self.grown_bytes = 0;
        let mut excess = self.memory.excess();
        if excess.is_empty() {
            return;
        }
        let charges = self.instances.iter().filter_map(|(id, instance)| {
            let charge = &instance.footprint.charge;
            excess.get(charge.account())?;
            Some((Reverse(charge.bytes()), *id, charge.account().clone()))
        });
        let mut charges = Vec::from_iter(charges);
        charges.sort_unstable_by_key(|(bytes, id, _)| (*bytes, *id));
        let fault = Fault::new(Code::MemoryLimit).retry_after(RETRY_SOON);
        for (Reverse(bytes), id, caller) in charges {
            if let Some(remaining @ 1..) = excess.get_mut(&caller)
                && self.instances.contains_key(&id)
            {
                *remaining = remaining.saturating_sub(bytes as u64);
                self.memory.count_ended();
                self.fail(id, &fault);
            }
        }
    }
}
