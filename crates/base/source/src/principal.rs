//! The identity of a subscriber, and the permissions it is checked against.

use std::any::Any;
use std::fmt;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use auth::{Caller, Claims, Grants};
use jiff::Timestamp;
use quota::Account;

use crate::login::Login;

/// The grants and the time for one authorisation decision.
#[derive(Clone, Debug)]
pub struct Access {
    /// The current tokens and protected paths.
    pub grants: Arc<Grants>,
    /// The time that expiries are compared with.
    pub now: Timestamp,
}

/// An authenticated or anonymous caller.
#[derive(Clone)]
pub struct Principal {
    /// The identity for path permissions. A JWT has none.
    pub caller: Caller,
    /// The input to policies.
    pub claims: Arc<Claims>,
    /// The raw token, for authorisation endpoints. Never logged.
    pub token: Option<Arc<str>>,
    /// True if the token is the application's own, which only an authorisation endpoint can verify.
    pub is_unverified: bool,
    /// The application's cookies that authorisation endpoints receive.
    pub cookies: Option<Arc<ForwardedCookies>>,
    /// The application's login that the claims come from.
    pub login: Option<Arc<Login>>,
    /// The client's address, which limits count in place of an unknown user.
    pub address: Option<IpAddr>,
}

impl Principal {
    /// A caller without a token.
    pub fn anonymous() -> Self {
        static NO_CLAIMS: LazyLock<Arc<Claims>> = LazyLock::new(Arc::default);
        Self {
            caller: Caller::anonymous(),
            claims: NO_CLAIMS.clone(),
            token: None,
            is_unverified: false,
            cookies: None,
            login: None,
            address: None,
        }
    }

    /// Whose share of the server its requests use.
    pub fn account(&self) -> Account {
        Account::of(&self.claims, self.address)
    }

    /// The `Cookie` header value that the claims come from.
    pub fn login_cookies(&self) -> Option<&str> {
        self.login.as_ref()?.secret.cookies()
    }

    /// The validity of the token or login, if there is one.
    pub fn credential(&self) -> Option<Credential> {
        if let Some(login) = &self.login {
            return Some(Credential::Login(login.clone()));
        }
        let (caller, expires) = (self.caller.clone(), self.claims.expires());
        self.token
            .is_some()
            .then_some(Credential::Token { caller, expires })
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Principal({:?})", self.caller)
    }
}

/// The cookies that a connection opened with, for authorisation endpoints.
pub struct ForwardedCookies {
    /// The `Cookie` header value. Never logged.
    pub header: String,
    is_replaced: AtomicBool,
}

impl ForwardedCookies {
    /// Cookies that the browser has just sent.
    pub const fn new(header: String) -> Self {
        Self {
            header,
            is_replaced: AtomicBool::new(false),
        }
    }

    /// Records that an endpoint has set one of them to another value.
    pub fn mark_replaced(&self) {
        self.is_replaced.store(true, Ordering::Relaxed);
    }

    /// True if they may be spent, so that the connection must end instead of replaying them.
    pub fn is_replaced(&self) -> bool {
        self.is_replaced.load(Ordering::Relaxed)
    }
}

impl fmt::Debug for ForwardedCookies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ForwardedCookies").finish_non_exhaustive()
    }
}

/// What a connection keeps of its token or login in order to detect expiry and revocation.
#[derive(Clone, Debug)]
pub enum Credential {
    /// A capability token or a JWT.
    Token {
        /// Anonymous for a JWT.
        caller: Caller,
        /// When a JWT expires.
        expires: Option<Timestamp>,
    },
    /// The application's login.
    Login(Arc<Login>),
}

impl Credential {
    /// True unless the token has expired or was revoked. The end of a [login](Self::login) is not
    /// a denial: the transport checks for it, and asks the client to reconnect.
    pub fn is_valid(&self, Access { grants, now }: &Access) -> bool {
        let Self::Token { caller, expires } = self else {
            return true;
        };
        let is_known = caller.is_anonymous() || grants.is_dev() || grants.knows(caller, *now);
        is_known && expires.is_none_or(|expires| *now < expires)
    }

    /// When a JWT expires.
    pub const fn expires(&self) -> Option<Timestamp> {
        match self {
            Self::Token { expires, .. } => *expires,
            Self::Login(_) => None,
        }
    }

    /// The application's login, if this is one.
    pub fn login(&self) -> Option<&Login> {
        match self {
            Self::Token { .. } => None,
            Self::Login(login) => Some(login),
        }
    }
}

/// One connection, as sources see it.
#[derive(Debug)]
pub struct Client {
    /// Unique on this node, also across restarts.
    pub id: Box<str>,
    /// The current caller.
    pub principal: Arc<Principal>,
    state: Box<[Arc<dyn Any + Send + Sync>]>,
}

impl Client {
    /// A connection without subscriptions.
    pub fn new(id: &str, principal: Principal) -> Self {
        Self {
            id: id.into(),
            principal: Arc::new(principal),
            state: Box::default(),
        }
    }

    /// Returns the state of type `T` that a source keeps for this connection, creating it if
    /// needed.
    pub fn state<T: Any + Send + Sync>(&mut self, create: impl FnOnce(&Self) -> T) -> Arc<T> {
        let found = self.state.iter().find_map(|it| it.clone().downcast().ok());
        found.unwrap_or_else(|| {
            let state = Arc::new(create(self));
            self.state = [&self.state[..], &[state.clone() as _]].concat().into();
            state
        })
    }
}
