//! Verifies the signature of a backend's request.
//!
//! It covers the method, the path, and the other parameters, sorted and without escapes:
//!
//! ```text
//! POST
//! /apps/1/events
//! auth_key=shop-key&auth_timestamp=1798884000&auth_version=1.0&body_md5=99914b93…
//! ```

use jiff::Timestamp;
use md5::{Digest, Md5};
use tidings_http::query::{Query, decode};

use crate::app::App;
use crate::limits::CLOCK_SKEW_SECONDS_MAX;
use crate::rejection::{Cause, Rejection, quoted};
use crate::signature::Secret;

const SIGNATURE: &str = "auth_signature";

/// The head of a backend's request.
#[derive(Clone, Copy, Debug)]
pub struct SignedRequest<'a> {
    /// In upper case.
    pub method: &'a str,
    /// As it was sent.
    pub path: &'a str,
    /// The same without `serve.path_prefix`.
    pub unprefixed_path: &'a str,
    /// The application's ID in the path. Without one, `auth_key` names the application.
    pub app_id: Option<&'a str>,
    /// The decoded parameters.
    pub query: &'a Query,
}

impl SignedRequest<'_> {
    /// Returns the secret that has signed it.
    pub(super) fn verify(&self, app: &App, now: Timestamp) -> Result<Secret, Rejection> {
        let name = &app.config.name;
        if self.key() != Some(&app.config.key) {
            return Err(Cause::Key.because(format!("`auth_key` is not `pusher.{name}.key`")));
        }
        let signature = self.required(SIGNATURE)?;
        // PHP's library does not sign a prefix. Some libraries sign the path before they escape it.
        let signer = |path: &str| app.signer(&self.signed_text(path), signature);
        let mut paths = [self.unprefixed_path, self.path].into_iter();
        let secret = paths.find_map(|path| signer(path).or_else(|| signer(&decode(path).ok()?)));
        let Some(secret) = secret else {
            return Err(Cause::Signature.because(format!(
                "`{SIGNATURE}` is not that of this request with `pusher.{name}.secret`"
            )));
        };
        check_clock(self.required("auth_timestamp")?, now)?;
        Ok(secret)
    }

    pub(super) fn key(&self) -> Option<&str> {
        self.query.all("auth_key").next()
    }

    pub(super) fn body_md5(&self) -> Option<&str> {
        self.query.all("body_md5").next()
    }

    fn required(&self, name: &str) -> Result<&str, Rejection> {
        let missing = || Cause::Signature.because(format!("the parameter `{name}` is missing"));
        self.query.all(name).next().ok_or_else(missing)
    }

    fn signed_text(&self, path: &str) -> String {
        let mut params = Vec::from_iter(self.query.pairs().filter(|(name, _)| *name != SIGNATURE));
        params.sort_by_key(|(name, _)| *name);
        let mut parts = vec![self.method, "\n", path];
        for (index, (name, value)) in params.into_iter().enumerate() {
            parts.extend([if index == 0 { "\n" } else { "&" }, name, "=", value]);
        }
        parts.concat()
    }
}

fn check_clock(timestamp: &str, now: Timestamp) -> Result<(), Rejection> {
    let now = now.as_second();
    match timestamp.parse::<i64>() {
        Ok(seconds) if seconds.abs_diff(now) <= CLOCK_SKEW_SECONDS_MAX => Ok(()),
        _ => Err(Cause::Clock.because(format!(
            "`auth_timestamp` {} is not within {CLOCK_SKEW_SECONDS_MAX} s of this server's clock, \
             which is at {now}",
            quoted(timestamp)
        ))),
    }
}

/// The signature covers the body only through `body_md5`.
pub(super) fn check_body(body: &[u8], body_md5: Option<&str>) -> Result<(), Rejection> {
    let is_signed = match body_md5 {
        Some(signed) => hex::encode(Md5::digest(body)).eq_ignore_ascii_case(signed),
        None => body.is_empty(),
    };
    let wrong = || Cause::Signature.because("`body_md5` is missing, or is not that of the body");
    is_signed.then_some(()).ok_or_else(wrong)
}
