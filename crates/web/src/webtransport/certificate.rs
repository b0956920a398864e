//! Short-lived self-signed certificates, which browsers accept by their hash.
//!
//! A browser requires a P-256 key and a validity of at most 14 days. Each certificate is served for
//! one week, and is valid for three more days on either side to tolerate a client's clock. Clients
//! also receive the next week's hash, so that a rotation cannot fail a handshake. Keys stay in
//! memory: clients fetch the hashes before every connection.

use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use jiff::Timestamp;
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, date_time_ymd};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;
use tracing::error;

const DAY_SECONDS: u64 = 24 * 60 * 60;
const PERIOD_SECONDS: u64 = 7 * DAY_SECONDS;
const CLOCK_SKEW_SECONDS: u64 = 3 * DAY_SECONDS;

/// The certificates of a period and of the next one.
type Pair = [Arc<CertifiedKey>; 2];

/// Generates certificates when they are first needed.
#[derive(Debug, Default)]
pub(super) struct RotatingCertificate(Mutex<Option<(u64, Pair)>>);

impl RotatingCertificate {
    /// The certificate to serve at `now`, and its successor.
    pub(super) fn at(&self, now: Timestamp) -> Option<Pair> {
        let period = now.as_second().unsigned_abs() / PERIOD_SECONDS;
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let current = match &*state {
            Some((known, pair)) if *known == period => return Some(pair.clone()),
            Some((known, [_, next])) if known + 1 == period => Ok(next.clone()),
            _ => generate(period),
        };
        let pair = current.and_then(|current| Ok([current, generate(period + 1)?]));
        let pair = pair
            .inspect_err(|error| error!(%error, "cannot generate a WebTransport certificate"))
            .ok()?;
        *state = Some((period, pair.clone()));
        Some(pair)
    }
}

fn generate(period: u64) -> Result<Arc<CertifiedKey>, Box<dyn Error>> {
    let time = |seconds| date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
    let start = period * PERIOD_SECONDS;
    let mut params = CertificateParams::new(["localhost".to_owned()])?;
    params.not_before = time(start.saturating_sub(CLOCK_SKEW_SECONDS));
    params.not_after = time(start + PERIOD_SECONDS + CLOCK_SKEW_SECONDS);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let chain = vec![params.self_signed(&key)?.der().clone()];
    let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
    let certified = CertifiedKey::from_der(chain, key, &aws_lc_rs::default_provider())?;
    Ok(Arc::new(certified))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_served_certificate_is_valid_for_browsers_and_was_announced() {
        let (rotating, day) = (RotatingCertificate::default(), DAY_SECONDS as i64);
        let at = |second| {
            let pair = rotating.at(Timestamp::from_second(second).unwrap());
            pair.unwrap().map(|key| key.cert[0].clone())
        };
        let assert_valid = |der: &[u8], second: i64| {
            let (_, parsed) = x509_parser::parse_x509_certificate(der).unwrap();
            let validity = parsed.validity();
            let (from, to) = (
                validity.not_before.timestamp(),
                validity.not_after.timestamp(),
            );
            assert!(from <= second - 3 * day && second + 3 * day <= to && to - from < 14 * day);
        };
        let start = 1_800_000_000;
        let (mut announced, mut rotations) = (at(start), 0);
        for second in (start..=start + 28 * day).step_by(3_600) {
            let pair = at(second);
            assert_valid(&pair[0], second);
            assert!(announced.contains(&pair[0]));
            rotations += usize::from(pair != announced);
            announced = pair;
        }
        assert_eq!(rotations, 4);
        for after_clock_step in [start - 100 * day, start + 100 * day] {
            assert_valid(&at(after_clock_step)[0], after_clock_step);
        }
    }
}
