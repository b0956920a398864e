//! The memory budget of the process, and who holds it.
//!
//! The resident size is the fact, and [`Charge`]s only say whom to blame. With a budget of 800 MiB,
//! of which the idle server has nothing, and results of Ann's that keep growing:
//!
//! ```text
//! 700 MiB   Ann is refused new results; Bob is served
//! 747 MiB   half of what she must leave free is gone, so her largest results end, down to 700
//! 800 MiB   reached only if no caller holds much; everyone is refused until 750 again
//! 900 MiB   results end even if no caller holds much, the largest holder's first
//! ```
//!
//! Connections and small results otherwise stay, because ending them would cause a burst of
//! reconnects just when there is no room for one.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use mutex::lock;

use crate::account::Account;
use crate::balances::{Balances, HELD_PER_FREE, is_within_share};

/// Each of these is a part of the budget, as one in so many. This one must be free again after a
/// refusal of everyone, so that the server does not flap.
const FREE_AGAIN: u64 = 16;

/// A caller who holds this part is large.
const LARGE_HOLDING: u64 = 64;

/// A burst can exceed the budget by this part before small callers are affected.
const BURST: u64 = 8;

const LISTED_HOLDERS_MAX: usize = 5;
const LISTED_BYTES_MIN: u64 = 1 << 20;

/// The budget and its use. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Memory(Arc<State>);

#[derive(Debug, Default)]
struct State {
    /// 0 is no budget.
    budget: u64,
    resident: AtomicU64,
    /// What was charged since the last sample, less what was released.
    growth: AtomicI64,
    is_over: AtomicBool,
    holdings: Mutex<Holdings>,
    ended: AtomicU64,
}

#[derive(Debug, Default)]
struct Holdings {
    lasting: Balances,
    /// It counts until the next sample.
    brief: Balances,
}

/// Memory that is attributed to a caller until this is dropped.
#[derive(Debug)]
pub struct Charge {
    memory: Memory,
    account: Account,
    bytes: u64,
}

/// What a sample has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crossing {
    /// There is room again.
    Below,
    /// Nothing.
    None,
    /// Everyone is refused from now on.
    Over,
}

impl Memory {
    /// A budget in bytes; 0 limits nothing.
    pub fn new(budget_bytes: u64) -> Self {
        Self(Arc::new(State {
            budget: budget_bytes,
            ..State::default()
        }))
    }

    /// Takes what the process holds at this moment.
    pub fn sample(&self, resident_bytes: u64) -> Crossing {
        let budget = self.0.budget;
        let mut holdings = lock(&self.0.holdings);
        holdings.brief = Balances::default();
        self.0.resident.store(resident_bytes, Ordering::Relaxed);
        self.0.growth.store(0, Ordering::Relaxed);
        let was_over = self.0.is_over.load(Ordering::Relaxed);
        let mut limit = budget - u64::from(was_over) * (budget / FREE_AGAIN);
        if resident_bytes > limit && !holdings.lasting.largest(self.large_bytes()).is_empty() {
            // That caller is refused, and gives memory back.
            limit += budget / BURST;
        }
        let is_over = budget > 0 && resident_bytes > limit;
        self.0.is_over.store(is_over, Ordering::Relaxed);
        match (was_over, is_over) {
            (false, true) => Crossing::Over,
            (true, false) => Crossing::Below,
            _ => Crossing::None,
        }
    }

    /// True while everyone is refused what costs memory.
    pub fn is_over(&self) -> bool {
        self.0.is_over.load(Ordering::Relaxed)
    }

    /// True if a caller may be near their share, so that freed memory should not stay resident.
    pub fn is_short(&self) -> bool {
        self.free_bytes() < (self.0.budget / (HELD_PER_FREE / 2)).cast_signed()
    }

    /// True if `account` may take more, once `pending_bytes` of anyone's are allocated.
    pub fn admits(&self, account: &Account, pending_bytes: usize) -> bool {
        let free = self.free_bytes() - pending_bytes as i64;
        if self.is_over() || free < -self.burst_bytes() {
            return false;
        }
        let free = free.max(0).cast_unsigned();
        is_within_share(self.0.budget, free) || {
            let holdings = lock(&self.0.holdings);
            let held = holdings.lasting.of(account) + holdings.brief.of(account);
            held < self.large_bytes() || is_within_share(held, free)
        }
    }

    /// Attributes `bytes` to `account`, whether or not it [may take them](Self::admits).
    pub fn charge(&self, account: Account, bytes: usize) -> Charge {
        let mut charge = Charge {
            memory: self.clone(),
            account,
            bytes: 0,
        };
        charge.set(bytes);
        charge
    }

    /// Counts a large allocation until the next sample, before which many more could follow.
    pub fn charge_briefly(&self, account: &Account, bytes: usize) {
        // Where the system gives no samples, it would count for ever.
        if self.resident_bytes() > 0 {
            lock(&self.0.holdings).brief.add(account, bytes as u64);
            self.0.growth.fetch_add(bytes as i64, Ordering::Relaxed);
        }
    }

    /// The callers who must give memory back, each with an amount.
    pub fn excess(&self) -> HashMap<Account, u64> {
        let mut excess = HashMap::new();
        if !self.is_short() {
            return excess;
        }
        let ratio = HELD_PER_FREE.cast_signed();
        let mut free = self.free_bytes();
        let is_critical = free < -self.burst_bytes();
        let held_min = if is_critical { 0 } else { self.large_bytes() };
        for (account, held) in self.holders(held_min) {
            let is_spared = held < self.large_bytes() && free >= -self.burst_bytes();
            let held = held.cast_signed();
            if is_spared || held <= 2 * ratio * free {
                break;
            }
            let bytes = held.min((held - ratio * free) / (ratio + 1));
            excess.insert(account, bytes.cast_unsigned());
            free += bytes;
        }
        excess
    }

    /// The few callers who hold the most, the largest first. Those with little are left out.
    pub fn largest_holders(&self) -> Vec<(Account, u64)> {
        let mut holders = self.holders(LISTED_BYTES_MIN);
        holders.truncate(LISTED_HOLDERS_MAX);
        holders
    }

    /// Counts a result that was ended to give memory back.
    pub fn count_ended(&self) {
        self.0.ended.fetch_add(1, Ordering::Relaxed);
    }

    /// The number of those.
    pub fn ended_count(&self) -> u64 {
        self.0.ended.load(Ordering::Relaxed)
    }

    /// The budget in bytes; 0 is none.
    pub fn budget_bytes(&self) -> u64 {
        self.0.budget
    }

    /// What was sampled last.
    pub fn resident_bytes(&self) -> u64 {
        self.0.resident.load(Ordering::Relaxed)
    }

    fn holders(&self, bytes_min: u64) -> Vec<(Account, u64)> {
        lock(&self.0.holdings).lasting.largest(bytes_min)
    }

    /// It is negative beyond the budget.
    fn free_bytes(&self) -> i64 {
        match self.0.budget {
            0 => i64::MAX / 64,
            budget => {
                let sampled = budget.cast_signed() - self.resident_bytes().cast_signed();
                sampled - self.0.growth.load(Ordering::Relaxed)
            }
        }
    }

    fn large_bytes(&self) -> u64 {
        self.0.budget / LARGE_HOLDING
    }

    fn burst_bytes(&self) -> i64 {
        (self.0.budget / BURST).cast_signed()
    }
}

impl Charge {
    /// Whom it is attributed to.
    pub const fn account(&self) -> &Account {
        &self.account
    }

    /// Its amount.
    pub const fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Changes its amount.
    pub fn set(&mut self, bytes: usize) {
        let (old, new) = (self.bytes, bytes as u64);
        if old == new {
            return;
        }
        self.bytes = new;
        let state = &self.memory.0;
        let balances = &mut lock(&state.holdings).lasting;
        match new.checked_sub(old) {
            Some(added) => balances.add(&self.account, added),
            None => balances.remove(&self.account, old - new),
        }
        let growth = new.cast_signed() - old.cast_signed();
        state.growth.fetch_add(growth, Ordering::Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(name: &str) -> Account {
        Account::Token(name.into())
    }

    #[test]
    fn the_largest_holder_is_refused_first_and_then_gives_memory_back() {
        let memory = Memory::new(800);
        let (ann, bob) = (account("ann"), account("bob"));
        let mut charge = memory.charge(ann.clone(), 700);
        assert!(memory.admits(&ann, 0) && !memory.admits(&ann, 1));
        charge.set(746);
        assert!(memory.excess().is_empty());
        charge.set(748);
        assert_eq!(memory.excess(), [(ann.clone(), 48)].into());

        let _small = memory.charge(bob.clone(), 10);
        charge.set(880);
        assert_eq!(memory.sample(890), Crossing::None);
        assert!(memory.admits(&bob, 0));
        assert_eq!(memory.excess(), [(ann.clone(), 188)].into());
        drop(charge);
        assert!(memory.admits(&ann, 0), "before the next sample");
    }

    #[test]
    fn without_a_large_holder_everyone_is_refused_until_a_part_is_free_again() {
        let memory = Memory::new(1_600);
        let _small = [("ann", 20), ("bob", 10)].map(|(name, n)| memory.charge(account(name), n));
        assert_eq!(memory.sample(1_600), Crossing::None);
        assert_eq!(memory.sample(1_601), Crossing::Over);
        assert!(!memory.admits(&account("eve"), 0));
        assert!(memory.excess().is_empty());
        memory.sample(1_810);
        assert_eq!(memory.excess(), [(account("ann"), 20)].into());
        assert_eq!(memory.sample(1_501), Crossing::None);
        assert!(memory.is_over());
        assert_eq!(memory.sample(1_500), Crossing::Below);
    }

    #[test]
    fn a_brief_charge_counts_until_the_next_sample() {
        let memory = Memory::new(800);
        memory.sample(100);
        memory.charge_briefly(&account("ann"), 690);
        assert!(!memory.admits(&account("ann"), 0) && memory.admits(&account("bob"), 0));
        memory.sample(100);
        assert!(memory.admits(&account("ann"), 0));
    }

    #[test]
    fn a_budget_of_zero_limits_nothing() {
        let memory = Memory::new(0);
        let _charge = memory.charge(account("ann"), 1 << 40);
        assert_eq!(memory.sample(1 << 41), Crossing::None);
        assert!(memory.admits(&account("ann"), 1 << 40) && memory.excess().is_empty());
    }
}
