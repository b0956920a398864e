//! What a proxy is made of, and what is wrong with it.

use std::sync::Arc;

use rustls::ClientConfig;
use thiserror::Error;

use crate::limits::Limits;
use crate::origin::Origin;

/// What a proxy is made of.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// Which back ends serve what. Of the routes that match a request, one for its host goes
    /// before one for any host, then the one with the longest prefix.
    pub routes: Vec<Route>,
    /// The bounds.
    pub limits: Limits,
    /// What becomes of `X-Forwarded-*` that came with a request.
    pub forwarded: Trust,
    /// Whose certificates are believed; the system's roots if absent.
    pub tls: Option<Arc<ClientConfig>>,
}

/// Requests that go to the same back ends.
#[derive(Clone, Debug)]
pub struct Route {
    /// The host of the requests, without a port; any if absent.
    pub host: Option<String>,
    /// How their path begins, by whole segments: `/app` is for `/app` and `/app/x`, not `/apple`.
    pub prefix: String,
    /// What the back end does not see of the path: the prefix, or the beginning of it.
    pub strip: Option<String>,
    /// Who serves them, each as good as the others. At most 64.
    pub back_ends: Vec<Origin>,
}

impl Route {
    /// Everything to one back end.
    pub fn to(back_end: Origin) -> Self {
        Self {
            host: None,
            prefix: "/".to_owned(),
            strip: None,
            back_ends: vec![back_end],
        }
    }
}

/// What becomes of `X-Forwarded-For`, `-Proto` and `-Host` that came with a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// For a proxy that stands behind another: the client's address is added to those that came,
    /// and the protocol and the host are kept as they came.
    Append,
    /// For a proxy that clients reach themselves: they can claim nothing. `Forwarded`, `X-Real-IP`
    /// and every other `X-Forwarded-*` are taken away too.
    #[default]
    Replace,
}

/// Why a proxy can't be made.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A route has no back end, or too many.
    #[error("route `{0}` must have 1 to 64 backends")]
    BackEnds(String),
    /// A limit that must not be zero is.
    #[error("`{0}` must not be zero")]
    Limit(&'static str),
    /// A prefix is not the beginning of a path.
    #[error("prefix `{0}` must start with a slash and must not contain `?` or `#`")]
    Prefix(String),
    /// Two routes are for the same requests.
    #[error("duplicate route for `{0}`")]
    Repeated(String),
    /// What is to be stripped is not how the prefix begins.
    #[error("cannot strip `{strip}`: it must be a leading part of the prefix `{prefix}`")]
    Strip {
        /// What was to be stripped.
        strip: String,
        /// The prefix of the route.
        prefix: String,
    },
}
