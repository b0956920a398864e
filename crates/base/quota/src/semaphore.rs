//! A semaphore at which callers take turns.
//!
//! With four connections, and twelve mutations of Ann's that wait for a lock:
//!
//! ```text
//! Ann 1 to 3    start
//! Ann 4 to 12   wait, because the last permit is for a caller who has none
//! Bob 1         starts at once
//! Eve 1         gets the next permit that is released
//! ```

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};

use futures_channel::oneshot;
use mutex::lock;

use crate::account::Account;
use crate::balances::Balances;

/// Limits the sum of its [`Permit`]s, and each caller's share of them. Clones share it.
#[derive(Clone, Debug)]
pub struct FairSemaphore(Arc<Mutex<State>>);

/// Returns its amount when it is dropped.
#[derive(Debug)]
pub struct Permit {
    semaphore: FairSemaphore,
    account: Account,
    amount: u64,
}

#[derive(Debug)]
struct State {
    capacity: u64,
    held: Balances,
    /// The waiters of each caller in `turns`, oldest first.
    waiters: HashMap<Account, VecDeque<Waiter>>,
    turns: VecDeque<Account>,
    next_ticket: u64,
}

#[derive(Debug)]
struct Waiter {
    ticket: u64,
    amount: u64,
    /// Dropping it wakes the task.
    _wake: oneshot::Sender<()>,
}

/// Leaves the queue if the wait is cancelled, or returns the amount if that was granted meanwhile.
struct Waiting {
    ticket: u64,
    permit: Option<Permit>,
}

impl FairSemaphore {
    /// All of `capacity` is free.
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(State {
            capacity: capacity as u64,
            held: Balances::default(),
            waiters: HashMap::new(),
            turns: VecDeque::new(),
            next_ticket: 0,
        })))
    }

    /// Takes one unit, unless none is free or `account` has its share.
    pub fn try_acquire(&self, account: Account) -> Option<Permit> {
        let mut state = lock(&self.0);
        state.held.admits(&account, 1, state.capacity).then(|| {
            state.held.add(&account, 1);
            self.permit(account, 1)
        })
    }

    /// Waits for one unit. Cancel-safe.
    pub async fn acquire(&self, account: Account) -> Permit {
        self.acquire_many(account, 1).await
    }

    /// Waits for `amount` units, or for all if there are fewer. Cancel-safe.
    pub async fn acquire_many(&self, account: Account, amount: u64) -> Permit {
        let (mut waiting, granted) = {
            let mut state = lock(&self.0);
            let amount = amount.min(state.capacity);
            if amount == 0 || state.turns.is_empty() && state.admits(&account, amount) {
                state.held.add(&account, amount);
                return self.permit(account, amount);
            }
            let (ticket, granted) = state.enqueue(&account, amount);
            let permit = Some(self.permit(account, amount));
            (Waiting { ticket, permit }, granted)
        };
        _ = granted.await;
        waiting.permit.take().expect("only this line takes it")
    }

    /// The units that nobody holds.
    pub fn available(&self) -> usize {
        lock(&self.0).free() as usize
    }

    fn permit(&self, account: Account, amount: u64) -> Permit {
        Permit {
            semaphore: self.clone(),
            account,
            amount,
        }
    }
}

impl State {
    const fn free(&self) -> u64 {
        self.capacity - self.held.total()
    }

    /// A caller who can wait never takes the last unit as a further one.
    fn admits(&self, account: &Account, amount: u64) -> bool {
        self.held.admits(account, amount, self.capacity)
            && (amount < self.free() || self.held.of(account) == 0)
    }

    fn enqueue(&mut self, account: &Account, amount: u64) -> (u64, oneshot::Receiver<()>) {
        let (wake, granted) = oneshot::channel();
        self.next_ticket += 1;
        let waiters = self.waiters.entry(account.clone()).or_default();
        if waiters.is_empty() {
            self.turns.push_back(account.clone());
        }
        waiters.push_back(Waiter {
            ticket: self.next_ticket,
            amount,
            _wake: wake,
        });
        self.grant();
        (self.next_ticket, granted)
    }

    /// Serves callers in turn. One who has their share keeps their place, and is passed over.
    fn grant(&mut self) {
        let mut passed = 0;
        while let Some(account) = self.turns.get(passed).cloned() {
            let amount = self.waiters[&account][0].amount;
            if self.admits(&account, amount) {
                self.held.add(&account, amount);
                self.turns.remove(passed);
                if self.remove_waiter(&account, 0) {
                    self.turns.push_back(account);
                }
            } else if self.free() > 0 && self.held.of(&account) > 0 {
                passed += 1;
            } else {
                // Smaller amounts must not keep a caller's first one from ever fitting.
                return;
            }
        }
    }

    /// Returns true if `account` has further waiters.
    fn remove_waiter(&mut self, account: &Account, index: usize) -> bool {
        let waiters = self.waiters.get_mut(account).expect("it has a waiter");
        waiters.remove(index);
        let has_more = !waiters.is_empty();
        if !has_more {
            self.waiters.remove(account);
        }
        has_more
    }

    /// Returns false if the waiter has already been served.
    fn cancel(&mut self, account: &Account, ticket: u64) -> bool {
        let waiters = self.waiters.get(account);
        let find = |waiters: &VecDeque<Waiter>| {
            let found = waiters.binary_search_by_key(&ticket, |waiter| waiter.ticket);
            found.ok()
        };
        let Some(index) = waiters.and_then(find) else {
            return false;
        };
        if !self.remove_waiter(account, index)
            && let Some(place) = self.turns.iter().position(|other| other == account)
        {
            self.turns.remove(place);
        }
        self.grant();
        true
    }
}

impl Permit {
    /// Returns what it has beyond `amount`.
    pub fn shrink_to(&mut self, amount: u64) {
        let surplus = self.amount.saturating_sub(amount);
        if surplus > 0 {
            self.amount = amount;
            let mut state = lock(&self.semaphore.0);
            state.held.remove(&self.account, surplus);
            state.grant();
        }
    }

    /// True while anyone waits at its semaphore.
    pub fn is_contended(&self) -> bool {
        !lock(&self.semaphore.0).turns.is_empty()
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if let Some(permit) = &mut self.permit
            && lock(&permit.semaphore.0).cancel(&permit.account, self.ticket)
        {
            permit.amount = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::BoxFuture;
    use proptest::prelude::*;

    use super::*;

    /// Requests, each with the letter of its caller.
    struct Callers {
        semaphore: FairSemaphore,
        waiting: Vec<(char, BoxFuture<'static, Permit>)>,
        running: Vec<(char, Permit)>,
    }

    impl Callers {
        fn new(capacity: usize) -> Self {
            Self {
                semaphore: FairSemaphore::new(capacity),
                waiting: Vec::new(),
                running: Vec::new(),
            }
        }

        fn ask(&mut self, caller: char, amount: u64) {
            let semaphore = self.semaphore.clone();
            let account = Account::Token(caller.to_string().into());
            let permit = async move { semaphore.acquire_many(account, amount).await };
            self.waiting.push((caller, permit.boxed()));
        }

        /// Returns the callers whose requests are running, in the order of their start.
        fn poll(&mut self) -> String {
            self.waiting.retain_mut(|(caller, request)| {
                let permit = request.now_or_never();
                let is_waiting = permit.is_none();
                self.running.extend(permit.map(|permit| (*caller, permit)));
                is_waiting
            });
            self.running.iter().map(|(caller, _)| *caller).collect()
        }
    }

    #[test]
    fn callers_take_turns_and_none_holds_the_last_permit() {
        let mut callers = Callers::new(4);
        for caller in "aaaaaaaaaaaabe".chars() {
            callers.ask(caller, 1);
        }
        assert_eq!(callers.poll(), "aaab");
        callers.running.remove(0);
        assert_eq!(callers.poll(), "aabe");
        callers.running.truncate(2);
        assert_eq!(callers.poll(), "aaa");
    }

    proptest! {
        #[test]
        fn every_request_is_served_and_a_cancelled_one_leaves_nothing(
            steps in prop::collection::vec((0..6_u8, prop::char::range('a', 'c'), 0..12_u64), 0..80)
        ) {
            let mut callers = Callers::new(10);
            for (step, caller, number) in steps {
                let index = number as usize;
                match step {
                    0 if index < callers.waiting.len() => drop(callers.waiting.remove(index)),
                    1 if !callers.running.is_empty() => drop(callers.running.remove(0)),
                    2 => drop(callers.poll()),
                    _ => callers.ask(caller, number),
                }
                let held: u64 = callers.running.iter().map(|(_, permit)| permit.amount).sum();
                prop_assert!(held <= 10);
            }
            callers.running.clear();
            while !callers.waiting.is_empty() {
                prop_assert!(!callers.poll().is_empty());
                callers.running.clear();
            }
            let state = lock(&callers.semaphore.0);
            prop_assert_eq!((state.free(), state.waiters.len(), state.turns.len()), (10, 0, 0));
        }
    }
}
