//! A login of the application, which is valid for a limited time after each confirmation.
//!
//! Requests and connections with the same secret share one [`Login`]. It has no task or timer:
//! each user calls [`Login::check`], and the first to do so when a refresh is due starts it. With a
//! `ttl` of 60 s and an open connection:
//!
//! ```text
//!   0 s  confirmed: refresh at 40 s, expiry at 60 s
//!  40 s  confirmed: refresh at 80 s, expiry at 100 s
//!  80 s  the application is down: retries at 86, 92 and 98 s
//! 100 s  `check` returns `Unconfirmed`, and the connection ends
//! ```

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use auth::Claims;

/// Starts a request to the application, without waiting for it.
type Refresh = Box<dyn Fn(&Login) + Send + Sync>;

/// What identifies a user to the application. Never logged.
#[derive(Clone)]
pub enum LoginSecret {
    /// A `Cookie` header value.
    Cookies(Arc<str>),
    /// The application's own bearer token.
    Token(Arc<str>),
}

impl LoginSecret {
    /// The cookies or the token.
    pub fn expose(&self) -> &str {
        let (Self::Cookies(text) | Self::Token(text)) = self;
        text
    }

    /// The `Cookie` header value, unless this is a token.
    pub fn cookies(&self) -> Option<&str> {
        match self {
            Self::Cookies(cookies) => Some(cookies),
            Self::Token(_) => None,
        }
    }
}

impl fmt::Debug for LoginSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginSecret").finish_non_exhaustive()
    }
}

/// The secret and claims of a signed-in user. Changed claims make a new login.
pub struct Login {
    /// What the application receives.
    pub secret: LoginSecret,
    /// What the application reported.
    pub claims: Arc<Claims>,
    ttl: Duration,
    refresh: Refresh,
    state: Mutex<State>,
}

struct State {
    refresh_at: Instant,
    expires_at: Instant,
    /// What `check` returns from `expires_at` on.
    expiry: LoginEnd,
    end: Option<LoginEnd>,
}

/// Why a login is no longer valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginEnd {
    /// The application reported other claims, or replaced the cookies.
    Changed,
    /// The application no longer accepts the secret.
    SignedOut,
    /// The application has not confirmed it within the `ttl`.
    Unconfirmed,
}

impl LoginEnd {
    /// The reason for a disconnect, as sent to the client.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Changed => "login-changed",
            Self::SignedOut => "signed-out",
            Self::Unconfirmed => "login-unavailable",
        }
    }
}

impl Login {
    /// A login that is not valid until it is [confirmed](Self::confirm).
    pub fn new(
        secret: LoginSecret,
        claims: Arc<Claims>,
        ttl: Duration,
        now: Instant,
        refresh: Refresh,
    ) -> Self {
        Self {
            secret,
            claims,
            ttl,
            refresh,
            state: Mutex::new(State {
                refresh_at: now,
                expires_at: now,
                expiry: LoginEnd::Unconfirmed,
                end: None,
            }),
        }
    }

    /// Returns how long the login remains valid, and starts a refresh if one is due.
    pub fn check(&self, now: Instant) -> Result<Duration, LoginEnd> {
        let mut state = self.state();
        if let Some(end) = state.end {
            return Err(end);
        }
        if now >= state.expires_at {
            return Err(state.expiry);
        }
        let remaining = state.expires_at - now;
        if now >= state.refresh_at {
            state.refresh_at = now + self.ttl / 10;
            drop(state);
            (self.refresh)(self);
        }
        Ok(remaining)
    }

    /// When an open connection must next call [`check`](Self::check).
    pub fn next_check(&self) -> Instant {
        let state = self.state();
        state.refresh_at.min(state.expires_at)
    }

    /// When the last confirmation expires.
    pub fn expires_at(&self) -> Instant {
        self.state().expires_at
    }

    /// Records a confirmation. It counts from when the request was sent, because the login may
    /// have been deleted while the response was in transit.
    pub fn confirm(&self, sent_at: Instant, refresh_after: Duration) {
        self.extend(sent_at, refresh_after, LoginEnd::Unconfirmed);
    }

    /// Records a confirmation after which the cookies must not be replayed. Connections end when
    /// it expires, and come back with the browser's current cookies.
    pub fn confirm_without_refresh(&self, sent_at: Instant) {
        self.extend(sent_at, self.ttl, LoginEnd::Changed);
    }

    fn extend(&self, sent_at: Instant, refresh_after: Duration, expiry: LoginEnd) {
        let mut state = self.state();
        state.refresh_at = sent_at + refresh_after;
        state.expires_at = sent_at + self.ttl;
        state.expiry = expiry;
    }

    /// Ends the login permanently.
    pub fn end(&self, reason: LoginEnd) {
        self.state().end = Some(reason);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn an_unconfirmed_login_is_retried_and_ends_exactly_at_its_ttl() {
        static REFRESHES: AtomicUsize = AtomicUsize::new(0);
        let start = Instant::now();
        let refresh = Box::new(|_: &Login| _ = REFRESHES.fetch_add(1, Ordering::Relaxed));
        let ttl = Duration::from_secs(60);
        let secret = LoginSecret::Cookies("sid=1".into());
        let login = Login::new(secret, Arc::default(), ttl, start, refresh);
        login.confirm(start, Duration::from_secs(40));
        for second in [40, 46, 52, 58] {
            let now = login.next_check();
            assert_eq!(now - start, Duration::from_secs(second));
            // Two connections share each refresh.
            assert!(login.check(now).is_ok());
            assert!(login.check(now).is_ok());
        }
        assert_eq!(login.next_check(), start + ttl);
        assert_eq!(login.check(start + ttl), Err(LoginEnd::Unconfirmed));
        assert_eq!(REFRESHES.load(Ordering::Relaxed), 4);
    }
}
