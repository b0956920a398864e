//! Each token's share of the stored keys.

use std::time::Duration;

use auth::Caller;
use quota::{Balances, is_within_share};
use serde::{Deserialize, Serialize};

use crate::{Digest, KeyError};

/// Stands for the token that has stored a key. Keys of earlier releases have the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Owner(u32);

impl Owner {
    /// The owner of the keys of `caller`.
    pub fn of(caller: &Caller) -> Self {
        let hash = caller.token_hash().map(|hash| Digest::of(hash.as_bytes()));
        let start = hash.and_then(|hash| hash.as_bytes().first_chunk().copied());
        Self(start.map_or(0, u32::from_be_bytes))
    }
}

/// Fails unless `owner` may add `count` keys to those in `stored`. `expiries` has the remaining
/// time and the owner of each of those, the oldest first.
pub fn check_share(
    stored: &Balances<Owner>,
    (owner, count): (Owner, u64),
    keys_max: usize,
    expiries: impl Iterator<Item = (Duration, Owner)>,
) -> Result<(), KeyError> {
    if stored.admits(&owner, count, keys_max as u64) {
        return Ok(());
    }
    let mut total = stored.total() + count;
    let mut held = stored.of(&owner) + count;
    let mut retry_after = Duration::ZERO;
    for (remaining, expired_owner) in expiries {
        retry_after = remaining;
        total -= 1;
        held -= u64::from(expired_owner == owner);
        let free = (keys_max as u64).checked_sub(total);
        if free.is_some_and(|free| is_within_share(held, free)) {
            break;
        }
    }
    Err(KeyError::Full {
        keys_max,
        retry_after,
    })
}
