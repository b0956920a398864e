//! The settings of the application's login.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use hyper::Uri;
use hyper::header::HeaderName;

use super::{ConfigError, Settings, value};

const TTL_RANGE: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(86_400);

/// `[auth.session]`, as it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SessionSettings {
    pub(super) url: Option<String>,
    pub(super) cookies: Vec<String>,
    pub(super) bearer: bool,
    pub(super) subject: String,
    pub(super) claims: BTreeMap<String, String>,
    pub(super) ttl: String,
}

impl Default for SessionSettings {
    fn default() -> Self {
        Self {
            url: None,
            cookies: Vec::new(),
            bearer: false,
            subject: "sub".to_owned(),
            claims: BTreeMap::new(),
            ttl: "60s".to_owned(),
        }
    }
}

impl Settings {
    /// Returns the checked `[auth.session]`, if it is configured.
    pub(crate) fn login(&self) -> Result<Option<web::LoginConfig>, ConfigError> {
        if self.session == SessionSettings::default() {
            return Ok(None);
        }
        Ok(Some(web::LoginConfig {
            url: self.session.url()?,
            cookies: self.session.cookies(self.token_cookie.as_ref())?,
            bearer: self.session.bearer,
            claims: self.session.claims()?,
            tenant_claim: self.tenant_claim.clone(),
            ttl: self.session.ttl()?,
        }))
    }
}

impl SessionSettings {
    fn url(&self) -> Result<Uri, ConfigError> {
        let is_valid = |url: &Uri| {
            matches!(url.scheme_str(), Some("http" | "https"))
                && url.host().is_some_and(|host| !host.is_empty())
                && url
                    .authority()
                    .is_some_and(|host| !host.as_str().contains('@'))
        };
        let url = self.url.as_ref().and_then(|text| text.trim().parse().ok());
        url.filter(is_valid).ok_or(ConfigError::Session(
            "url must be an HTTP(S) URL without credentials, such as http://127.0.0.1:3000/session",
        ))
    }

    fn cookies(&self, token_cookie: Option<&String>) -> Result<Vec<String>, ConfigError> {
        // Cookie names and header names have the same grammar.
        let is_name = |name: &String| HeaderName::try_from(name).is_ok() && !name.contains('*');
        if self.cookies.is_empty() && !self.bearer || !self.cookies.iter().all(is_name) {
            return Err(ConfigError::Session(
                "cookies must list the exact names of the login cookies, such as [\"sessionid\"]; \
                 for a token in Authorization, set auth.session.bearer",
            ));
        }
        if token_cookie.is_some_and(|name| self.cookies.contains(name)) {
            return Err(ConfigError::Session(
                "cookies includes auth.cookie, which is read as a token; unset auth.cookie",
            ));
        }
        Ok(self.cookies.clone())
    }

    fn claims(&self) -> Result<BTreeMap<String, String>, ConfigError> {
        let is_path = |path: &String| !path.split('.').any(str::is_empty);
        if !is_path(&self.subject) {
            return Err(ConfigError::Session(
                "subject must name a member of the response, such as \"user.id\"",
            ));
        }
        if !self.claims.values().all(is_path) {
            return Err(ConfigError::Session(
                "claims must name members of the response, such as { role = \"user.role\" }",
            ));
        }
        let mut claims = self.claims.clone();
        if claims
            .insert("sub".to_owned(), self.subject.clone())
            .is_some()
        {
            return Err(ConfigError::Session(
                "claims cannot set `sub`; use auth.session.subject",
            ));
        }
        Ok(claims)
    }

    fn ttl(&self) -> Result<Duration, ConfigError> {
        let ttl = value::duration(self.ttl.trim()).map(|ttl| ttl.unsigned_abs());
        ttl.filter(|ttl| TTL_RANGE.contains(ttl))
            .ok_or(ConfigError::Session(
                "ttl must be a duration from 100ms to 24h with its unit, such as \"60s\"",
            ))
    }
}
