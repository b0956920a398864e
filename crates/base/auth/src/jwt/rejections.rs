//! Notices when every token is rejected, which means that a setting and the issuer disagree.
//!
//! Anyone can send an invalid token, so this only warns, and one valid token ends the warning.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use jiff::{SignedDuration, Timestamp};
use serde_json::{Map, Value};

use super::{Expected, TokenError};

/// This many rejections in a row are reported.
const STREAK_MIN: u64 = 5;

/// How long after the last rejection they are.
const REPORT_TIME: SignedDuration = SignedDuration::from_mins(5);
const LOG_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// The characters of a claim that are quoted.
const CLAIM_LEN_MAX: usize = 200;

#[derive(Debug, Default)]
pub(super) struct Rejections {
    /// The rejections after the last valid token.
    streak: AtomicU64,
    last: Mutex<Last>,
}

#[derive(Debug, Default)]
struct Last {
    cause: String,
    rejected_at: Timestamp,
    logged_at: Timestamp,
}

impl Rejections {
    pub(super) fn accept(&self) {
        // A load leaves the cache line shared between cores.
        if self.streak.load(Ordering::Relaxed) > 0 {
            self.streak.store(0, Ordering::Relaxed);
        }
    }

    pub(super) fn reject(&self, cause: String, now: Timestamp) {
        let streak = self.streak.fetch_add(1, Ordering::Relaxed) + 1;
        let mut last = self.last();
        if streak >= STREAK_MIN && now.duration_since(last.logged_at) >= LOG_INTERVAL {
            last.logged_at = now;
            tracing::warn!("{}", describe(streak, &cause));
        }
        last.cause = cause;
        last.rejected_at = now;
    }

    pub(super) fn warning(&self, now: Timestamp) -> Option<String> {
        let streak = self.streak.load(Ordering::Relaxed);
        let last = self.last();
        let is_recent = now.duration_since(last.rejected_at) < REPORT_TIME;
        (streak >= STREAK_MIN && is_recent).then(|| describe(streak, &last.cause))
    }

    fn last(&self) -> MutexGuard<'_, Last> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn describe(streak: u64, cause: &str) -> String {
    format!("the last {streak} JWTs were all rejected, the latest with: {cause}")
}

/// The error, and what to check. `signed` is empty unless a known key has signed the claims.
pub(super) fn cause(error: TokenError, signed: &Map<String, Value>, expected: &Expected) -> String {
    let mismatch = |claim: Option<&Value>, key: &str, setting: &Option<String>| {
        let found = claim.map_or_else(|| "none".to_owned(), Value::to_string);
        let setting = setting.as_deref().unwrap_or_default();
        format!(
            "the token has {found:.CLAIM_LEN_MAX$}, but `auth.{key}` is {setting:?}; correct one \
             of them"
        )
    };
    match error {
        TokenError::Issuer => mismatch(signed.get("iss"), "issuer", &expected.issuer),
        TokenError::Audience => {
            let claim = signed.get("aud").or_else(|| signed.get("client_id"));
            mismatch(claim, "audience", &expected.audience)
        }
        TokenError::AudienceUnset => {
            let found = signed.get("aud").map(Value::to_string).unwrap_or_default();
            format!(
                "the token has an `aud` claim; if such tokens are meant for signing in, add \
                 `audience = {found:.CLAIM_LEN_MAX$}` to [auth]"
            )
        }
        TokenError::Algorithm | TokenError::Signature | TokenError::UnknownKey => format!(
            "{error}; check that `auth.jwt_secret`, `auth.jwt_public_key` or `auth.jwks` has the \
             issuer's current key"
        ),
        TokenError::Expired | TokenError::NotYetValid => {
            format!("{error}; check this server's clock, and that clients renew their tokens")
        }
        TokenError::Malformed | TokenError::NoExpiry | TokenError::TooLong => {
            format!("{error}; check the tokens that your application issues")
        }
    }
}
