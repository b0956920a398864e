//! Who may begin a stream: a budget per second, and places.
//!
//! Both are taken before it is looked at who asks, so that a flood of strangers is cheap, and both
//! are given back by whatever ends without a stream.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use gate::{Bucket, Rate};
use quota::{Account, Charge, FairSemaphore, Memory, Permit};

use crate::limits::StreamLimits;
use crate::refusal::Refusal;

/// What a stream and each subscription of a WebSocket are charged: the measurements in
/// `bench/results`, with room for buffers.
const STREAM_BYTES: usize = 4 << 10;
const SUBSCRIPTION_BYTES: usize = 2 << 10;

/// The budget and the places of streams.
#[derive(Debug)]
pub(crate) struct Admission {
    bucket: Arc<Mutex<Bucket>>,
    rate: Rate,
    places: FairSemaphore,
    memory: Memory,
}

/// The place of a stream. Dropped before the stream began, it gives its part of the budget back.
#[derive(Debug)]
pub struct Admitted {
    _place: Permit,
    charge: Charge,
    /// Boxed, because a stream keeps this struct long after the budget is settled.
    budget: Option<Box<(Arc<Mutex<Bucket>>, Rate)>>,
}

impl Admission {
    pub(crate) fn new(limits: &StreamLimits, memory: Memory, now: Instant) -> Self {
        let rate = Rate {
            per_second: limits.accepts_per_second,
            burst: limits.accepts_burst,
        };
        Self {
            bucket: Arc::new(Mutex::new(Bucket::new(rate, now))),
            rate,
            places: FairSemaphore::new(limits.streams),
            memory,
        }
    }

    pub(crate) fn admit(&self, account: Account, now: Instant) -> Result<Admitted, Refusal> {
        if !self.memory.admits(&account, 0) {
            return Err(Refusal::Memory);
        }
        let place = self.places.try_acquire(account.clone());
        let place = place.ok_or(Refusal::Streams)?;
        let mut bucket = self.bucket.lock().unwrap_or_else(PoisonError::into_inner);
        if !bucket.take(self.rate, now) {
            return Err(Refusal::StreamAccepts);
        }
        Ok(Admitted {
            _place: place,
            charge: self.memory.charge(account, STREAM_BYTES),
            budget: Some(Box::new((self.bucket.clone(), self.rate))),
        })
    }
}

impl Admitted {
    /// Whose stream it is.
    pub const fn account(&self) -> &Account {
        self.charge.account()
    }

    /// Charges it for `count` subscriptions, of which the first is included.
    pub fn set_subscriptions(&mut self, count: usize) {
        let further_bytes = count.saturating_sub(1) * SUBSCRIPTION_BYTES;
        self.charge.set(STREAM_BYTES + further_bytes);
    }

    /// The stream began: its part of the budget is used.
    pub fn begin(&mut self) {
        self.budget = None;
    }

    /// Returns its part of the budget now, because the request only continues an earlier one.
    pub fn refund(&mut self) {
        if let Some((bucket, rate)) = self.budget.take().as_deref() {
            let mut bucket = bucket.lock().unwrap_or_else(PoisonError::into_inner);
            bucket.give_back(*rate);
        }
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.refund();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_ends_without_a_stream_gives_its_budget_back() {
        let now = Instant::now();
        let limits = StreamLimits {
            accepts_per_second: 1,
            accepts_burst: 1,
            streams: 2,
            ..StreamLimits::default()
        };
        let admission = Admission::new(&limits, Memory::default(), now);
        for _ in 0..5 {
            drop(admission.admit(Account::Server, now).unwrap());
        }
        let mut first = admission.admit(Account::Server, now).unwrap();
        first.begin();
        assert_eq!(
            admission.admit(Account::Server, now).unwrap_err(),
            Refusal::StreamAccepts
        );
        drop(first);
        assert_eq!(
            admission.admit(Account::Server, now).unwrap_err(),
            Refusal::StreamAccepts
        );
    }
}
