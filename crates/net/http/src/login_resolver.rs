//! How the listener finds the login of a request.

use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;

use source::{BoxFuture, Fault, Login, LoginSecret};

/// A login, `None` if the caller is signed out, or a temporary error.
pub type Resolved = Result<Option<Arc<Login>>, Fault>;

/// Finds the login that a request's cookies or token belong to.
pub trait LoginResolver: Debug + Send + Sync {
    /// The names of the cookies that the application receives.
    fn cookie_names(&self) -> &[String];

    /// True if the application also receives its own bearer tokens.
    fn accepts_tokens(&self) -> bool;

    /// Resolves a secret that was sent from `address`. Cancel-safe.
    fn resolve(self: Arc<Self>, secret: LoginSecret, address: IpAddr) -> BoxFuture<Resolved>;
}
