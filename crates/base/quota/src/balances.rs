//! What each caller holds of one resource.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::Hash;

use crate::account::Account;

/// A caller who is alone can take seven eighths of a resource.
pub(crate) const HELD_PER_FREE: u64 = 7;

/// True if a caller may hold `held` while `free` is left. The last of fewer than eight units is
/// not reserved, so a small limit means what it says.
pub const fn is_within_share(held: u64, free: u64) -> bool {
    held / HELD_PER_FREE <= free
}

/// An amount for each caller who holds any.
#[derive(Debug)]
pub struct Balances<K = Account> {
    amounts: HashMap<K, u64>,
    total: u64,
}

impl<K> Default for Balances<K> {
    fn default() -> Self {
        Self {
            amounts: HashMap::new(),
            total: 0,
        }
    }
}

impl<K: Clone + Eq + Hash> Balances<K> {
    /// True if `caller` may take `amount` more of a resource with this `capacity`.
    pub fn admits(&self, caller: &K, amount: u64, capacity: u64) -> bool {
        let held = self.of(caller);
        let free = capacity.checked_sub(self.total + amount);
        free.is_some_and(|free| held == 0 || is_within_share(held + amount, free))
    }

    /// Adds `amount`, whether or not that is within the share.
    pub fn add(&mut self, caller: &K, amount: u64) {
        self.total += amount;
        match self.amounts.get_mut(caller) {
            Some(held) => *held += amount,
            None if amount == 0 => {}
            None => _ = self.amounts.insert(caller.clone(), amount),
        }
    }

    /// Reverses [`add`](Self::add).
    pub fn remove(&mut self, caller: &K, amount: u64) {
        self.total -= amount;
        match self.amounts.get_mut(caller) {
            Some(held) if *held > amount => *held -= amount,
            _ => _ = self.amounts.remove(caller),
        }
    }

    /// What `caller` holds.
    pub fn of(&self, caller: &K) -> u64 {
        self.amounts.get(caller).copied().unwrap_or(0)
    }

    /// What all hold together.
    pub const fn total(&self) -> u64 {
        self.total
    }

    /// The callers who hold at least `amount_min`, the largest first.
    pub fn largest(&self, amount_min: u64) -> Vec<(K, u64)> {
        let large = self.amounts.iter().filter(|(_, held)| **held >= amount_min);
        let mut large = Vec::from_iter(large.map(|(caller, held)| (caller.clone(), *held)));
        large.sort_unstable_by_key(|(_, held)| Reverse(*held));
        large
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(balances: &mut Balances<char>, caller: char, capacity: u64) -> u64 {
        while balances.admits(&caller, 1, capacity) {
            balances.add(&caller, 1);
        }
        balances.of(&caller)
    }

    #[test]
    fn each_greedy_caller_leaves_room_for_the_next() {
        let mut balances = Balances::default();
        assert_eq!(take_all(&mut balances, 'a', 800), 700);
        balances.add(&'b', 10);
        assert_eq!(take_all(&mut balances, 'e', 800), 79);
        assert_eq!(balances.largest(11), [('a', 700), ('e', 79)]);
        balances.remove(&'a', 700);
        assert_eq!((balances.total(), balances.largest(0).len()), (89, 2));
    }

    #[test]
    fn one_caller_can_reach_a_small_limit() {
        assert_eq!(take_all(&mut Balances::default(), 'a', 6), 6);
    }
}
