//! Callers who show a JSON web token: its signature and its claims, checked.
//!
//! A token is taken if a known key signed it with that key's own algorithm, it has not run out, it
//! is valid already, and its audience and issuer are those that are expected. The algorithm comes
//! from the key and never from the token, so that neither `none` nor a public key used as a secret
//! passes.
//!
//! Keys come from the configuration and, renewed while the server runs, from a JWKS document that
//! the shell fetches; [`TokenError::UnknownKey`] tells it that fetching again may help. Time is an
//! argument. Nothing here keeps a token.

mod fetches;
mod keys;
mod rejections;
mod signer;

use std::sync::{Mutex, MutexGuard, PoisonError};

use arc_swap::ArcSwap;
use jiff::{SignedDuration, Timestamp};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, Header, Validation, crypto};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use thiserror::Error;

use crate::{Claims, json};

use fetches::Fetches;
use keys::Key;
pub use keys::{KEYS_MAX, KeyError, Keys, SECRET_LEN_MIN};
use rejections::Rejections;
pub use signer::Signer;

/// Bytes of a token. One that lists 200 groups by UUID has about 11 KiB.
pub const TOKEN_LEN_MAX: usize = 16 << 10;

/// How far the clock of an issuer may be from ours: NTP keeps them within a second, hosts whose
/// NTP is off drift by some seconds a week.
pub const LEEWAY: SignedDuration = SignedDuration::from_secs(30);

/// Makes the one cryptography that was compiled in the default of this process.
///
/// To be called when the server starts. A later call does nothing, and so does every other user of
/// the library who came first, since there is only one to choose.
pub fn install_crypto() {
    // The error is the provider that was installed before, which can only be the same one.
    let _ = crypto::aws_lc::DEFAULT_PROVIDER.install_default();
}

/// True if `text` has the shape of a JSON web token; capability tokens have no dots.
pub fn is_token_shaped(text: &str) -> bool {
    let is_url_safe = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    text.split('.').count() == 3 && text.chars().all(|c| c == '.' || is_url_safe(c))
}

/// What the claims of every token must say.
#[derive(Clone, Debug, Default)]
pub struct Expected {
    /// An audience or a comma-separated list of them. The token's `aud` must contain one; a token
    /// without `aud`, such as a Cognito access token, is checked by its `client_id`. If this is
    /// `None`, a token with `aud` is rejected, as RFC 7519 requires.
    pub audience: Option<String>,
    /// The token's `iss`, if given.
    pub issuer: Option<String>,
}

/// Checks tokens. Shared by all faces; a valid token takes no lock.
#[derive(Debug)]
pub struct Verifier {
    /// The keys of the configuration.
    own: Keys,
    /// The keys of the JWKS document that was fetched last.
    fetched: ArcSwap<Keys>,
    fetches: Mutex<Fetches>,
    rejections: Rejections,
    expected: Expected,
}

impl Verifier {
    /// A verifier with the keys of the configuration.
    pub fn new(own: Keys, expected: Expected) -> Self {
        install_crypto();
        Self {
            own,
            fetched: ArcSwap::default(),
            fetches: Mutex::default(),
            rejections: Rejections::default(),
            expected,
        }
    }

    /// The `iss` that tokens must have, if one is configured.
    pub fn issuer(&self) -> Option<&str> {
        self.expected.issuer.as_deref()
    }

    /// Takes the keys of a document that was fetched, in place of those of the last one.
    pub fn rotate(&self, keys: Keys) {
        self.fetched.store(keys.into());
        self.fetches().succeed();
    }

    /// Records that a fetch of the JWKS document is starting. [`Self::rotate`] records its success.
    pub fn start_fetch(&self) {
        self.fetches().start();
    }

    /// After [`TokenError::UnknownKey`]: true if the rejection is temporary, because the JWKS
    /// document has not been fetched since the token's key id was first seen.
    pub fn is_key_pending(&self, token: &str) -> bool {
        jsonwebtoken::decode_header(token).is_ok_and(|header| {
            let is_pending = self.fetches().is_pending(header.kid.clone());
            // A fetch may have finished since the token was rejected.
            is_pending || self.fetched.load().has(header.kid.as_deref())
        })
    }

    fn fetches(&self) -> MutexGuard<'_, Fetches> {
        self.fetches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The claims of `token`, if it is good at `now`.
    pub fn verify(&self, token: &str, now: Timestamp) -> Result<Claims, TokenError> {
        let reject = |error: &TokenError, signed: &Map<String, Value>| {
            let cause = rejections::cause(*error, signed, &self.expected);
            self.rejections.reject(cause, now);
        };
        let members = self
            .signed_claims(token)
            .inspect_err(|error| reject(error, &Map::new()))?;
        let expires = self
            .check_claims(&members, now)
            .inspect_err(|error| reject(error, &members))?;
        self.rejections.accept();
        Ok(Claims::new(members, Some(expires)))
    }

    /// For the operator: the cause and the fix, if all recent tokens were rejected.
    pub fn warning(&self, now: Timestamp) -> Option<String> {
        self.rejections.warning(now)
    }

    fn signed_claims(&self, token: &str) -> Result<Map<String, Value>, TokenError> {
        if token.len() > TOKEN_LEN_MAX {
            return Err(TokenError::TooLong);
        }
        let header = jsonwebtoken::decode_header(token).map_err(|error| refusal(error.kind()))?;
        let fetched = self.fetched.load();
        let keys = self.own.iter().chain(fetched.iter());
        check_signature(token, &header, keys).map_err(|error| {
            // Configured keys have no id, so failing against them says nothing about this key.
            let is_unknown = keys::is_supported(header.alg)
                && !fetched.has(header.kid.as_deref())
                && self.fetches().has_source();
            if is_unknown {
                TokenError::UnknownKey
            } else {
                error
            }
        })
    }

    /// Returns when the token expires.
    fn check_claims(
        &self,
        members: &Map<String, Value>,
        now: Timestamp,
    ) -> Result<Timestamp, TokenError> {
        let expires = date(members, "exp")?.ok_or(TokenError::NoExpiry)?;
        let expires = later(expires);
        if now >= expires {
            return Err(TokenError::Expired);
        }
        if date(members, "nbf")?.is_some_and(|begins| later(now) < begins) {
            return Err(TokenError::NotYetValid);
        }
        let Expected { audience, issuer } = &self.expected;
        let claim = members.get("aud").or_else(|| members.get("client_id"));
        let is_ours = |list: &str| {
            is_or_has(claim, list) || list.split(',').any(|name| is_or_has(claim, name.trim()))
        };
        match audience {
            Some(list) if !is_ours(list) => return Err(TokenError::Audience),
            None if members.get("aud").is_some_and(|aud| !aud.is_null()) => {
                return Err(TokenError::AudienceUnset);
            }
            Some(_) | None => {}
        }
        if !issuer
            .as_deref()
            .is_none_or(|name| is_or_has(members.get("iss"), name))
        {
            return Err(TokenError::Issuer);
        }
        Ok(expires)
    }
}

/// The claims, if one of the keys that the header may mean has signed the token.
fn check_signature<'a>(
    token: &str,
    header: &Header,
    keys: impl Iterator<Item = &'a Key>,
) -> Result<Map<String, Value>, TokenError> {
    // Another key of the issuer's would not help against an algorithm that nobody here takes.
    let is_taken = keys::is_supported(header.alg);
    let mut refused = match is_taken {
        true => TokenError::UnknownKey,
        false => TokenError::Algorithm,
    };
    for key in keys.filter(|key| key.may_be(header.kid.as_deref())) {
        if !key.allows(header.alg) {
            refused = TokenError::Algorithm;
            continue;
        }
        match jsonwebtoken::decode(token, key.decoding(), &signature_alone(header.alg)) {
            Ok(token) => {
                let claims: Box<RawValue> = token.claims;
                return json::from_slice(claims.get().as_bytes())
                    .map_err(|_| TokenError::Malformed);
            }
            Err(error) => refused = refusal(error.kind()),
        }
    }
    Err(refused)
}

/// The library checks the signature; the claims are checked against our own clock.
fn signature_alone(algorithm: Algorithm) -> Validation {
    let mut validation = Validation::new(algorithm);
    validation.required_spec_claims.clear();
    validation.validate_exp = false;
    validation.validate_nbf = false;
    validation.validate_aud = false;
    validation
}

const fn refusal(kind: &ErrorKind) -> TokenError {
    match kind {
        ErrorKind::InvalidSignature => TokenError::Signature,
        ErrorKind::InvalidAlgorithm | ErrorKind::InvalidAlgorithmName => TokenError::Algorithm,
        _ => TokenError::Malformed,
    }
}

/// The time that a claim names, in whole seconds; a claim that is no time refuses the token.
fn date(members: &Map<String, Value>, claim: &str) -> Result<Option<Timestamp>, TokenError> {
    let Some(value) = members.get(claim) else {
        return Ok(None);
    };
    // The cast of a fraction drops it, and saturates for what no calendar reaches.
    let seconds = value
        .as_i64()
        .or_else(|| json::as_f64(value).map(|seconds| seconds as i64));
    let seconds = seconds.ok_or(TokenError::Malformed)?;
    let nearest = seconds.clamp(Timestamp::MIN.as_second(), Timestamp::MAX.as_second());
    Timestamp::from_second(nearest)
        .map(Some)
        .map_err(|_| TokenError::Malformed)
}

/// `time` and the leeway, or the end of the calendar.
fn later(time: Timestamp) -> Timestamp {
    time.checked_add(LEEWAY).unwrap_or(Timestamp::MAX)
}

fn is_or_has(claim: Option<&Value>, name: &str) -> bool {
    match claim {
        Some(Value::String(own)) => own == name,
        Some(Value::Array(list)) => list.iter().any(|own| own.as_str() == Some(name)),
        _ => false,
    }
}

/// Why a token is not taken. Its sender hears only that it is not; the rest is for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TokenError {
    /// The token names another algorithm than the key's own, or one that is not taken at all.
    #[error("`alg` is unsupported or does not match the key")]
    Algorithm,
    /// The token is for somebody else.
    #[error("`aud` claim does not match the configured audience")]
    Audience,
    /// The token names an audience, and nothing says that this is it.
    #[error("it has an `aud` claim; to accept that audience, set `auth.audience` to it")]
    AudienceUnset,
    /// The token ran out.
    #[error("expired")]
    Expired,
    /// The token is from somebody else.
    #[error("`iss` claim does not match the configured issuer")]
    Issuer,
    /// The text is no token, names an algorithm that nobody here knows such as `none`, or has a
    /// date that is none.
    #[error("malformed JWT")]
    Malformed,
    /// The token would be good for ever.
    #[error("missing `exp` claim")]
    NoExpiry,
    /// The token is for later.
    #[error("not yet valid")]
    NotYetValid,
    /// The signature is not that of the key.
    #[error("invalid signature")]
    Signature,
    /// The token is longer than any that is needed.
    #[error("longer than {TOKEN_LEN_MAX} bytes")]
    TooLong,
    /// No key of this id is known: the issuer may have a new one.
    #[error("unknown signing key")]
    UnknownKey,
}

#[cfg(test)]
mod tests;
