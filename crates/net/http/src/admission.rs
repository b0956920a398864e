//! Who may begin a stream: a budget per second, and places.
//!
//! Both are taken before it is looked at who asks, so that a flood of strangers is cheap, and both
//! are given back by whatever ends without a stream.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use gate::{Bucket, Rate};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::StreamLimits;
use crate::refusal::Refusal;

/// The budget and the places of streams.
#[derive(Debug)]
pub(crate) struct Admission {
    bucket: Arc<Mutex<Bucket>>,
    rate: Rate,
    places: Arc<Semaphore>,
}

/// The place of a stream. Dropped before the stream began, it gives its part of the budget back.
#[derive(Debug)]
pub struct Admitted {
    _place: OwnedSemaphorePermit,
    /// Boxed, because a stream keeps this struct long after the budget is settled.
    budget: Option<Box<(Arc<Mutex<Bucket>>, Rate)>>,
}

impl Admission {
    pub(crate) fn new(limits: &StreamLimits, now: Instant) -> Self {
        let rate = Rate {
            per_second: limits.accepts_per_second,
            burst: limits.accepts_burst,
        };
        Self {
            bucket: Arc::new(Mutex::new(Bucket::new(rate, now))),
            rate,
            places: Arc::new(Semaphore::new(limits.streams)),
        }
    }

    pub(crate) fn admit(&self, now: Instant) -> Result<Admitted, Refusal> {
        let place = self.places.clone().try_acquire_owned();
        let place = place.map_err(|_| Refusal::Streams)?;
        let mut bucket = self.bucket.lock().unwrap_or_else(PoisonError::into_inner);
        if !bucket.take(self.rate, now) {
            return Err(Refusal::StreamAccepts);
        }
        Ok(Admitted {
            _place: place,
            budget: Some(Box::new((self.bucket.clone(), self.rate))),
        })
    }
}

impl Admitted {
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
        let admission = Admission::new(&limits, now);
        for _ in 0..5 {
            drop(admission.admit(now).unwrap());
        }
        let mut first = admission.admit(now).unwrap();
        first.begin();
        assert_eq!(admission.admit(now).unwrap_err(), Refusal::StreamAccepts);
        drop(first);
        assert_eq!(admission.admit(now).unwrap_err(), Refusal::StreamAccepts);
    }
}
