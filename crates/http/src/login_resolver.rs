//! How the listener finds the login of a request.

use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;

use source::{BoxFuture, Fault, Login};

/// A login, `None` if the caller is signed out, or a temporary error.
pub type Resolved = Result<Option<Arc<Login>>, Fault>;

/// Finds the login that a request's cookies belong to.
pub trait LoginResolver: Debug + Send + Sync {
    /// The names of the cookies that the application receives.
    fn cookie_names(&self) -> &[String];

    /// Resolves a `Cookie` header value that was sent from `address`. Cancel-safe.
    fn resolve(self: Arc<Self>, cookies: Arc<str>, address: IpAddr) -> BoxFuture<Resolved>;
}
