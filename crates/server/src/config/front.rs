//! What stands in front of back ends, and what is held for them.

use std::net::SocketAddr;
use std::path::PathBuf;

use holds::GrantKeys;
use postgres::notify::Server;
use proxy::{Origin, Route, Trust};
use web::SignedUrls;

use super::{ConfigError, Secret, Settings};

/// What stands in front of back ends: `[proxy]`.
#[derive(Clone, Debug)]
pub(crate) struct Front {
    pub(crate) listen: SocketAddr,
    /// The back ends as they are written; without one nothing listens.
    pub(crate) to: Vec<String>,
    /// Paths whose sockets reach their back ends as WebSocket-over-HTTP.
    pub(crate) over_http: Vec<String>,
    /// It is served over TLS, with the certificate of the Mark face.
    pub(crate) tls: bool,
    /// Another proxy stands before it, whose `X-Forwarded-*` are true.
    pub(crate) trusts_forwarded: bool,
    /// Signs what is sent to back ends.
    pub(crate) grip_key: Option<Secret>,
    pub(crate) grip_issuer: String,
    /// Below it signed URLs open streams.
    pub(crate) grant_path: Option<String>,
    pub(crate) grant_key: Option<Secret>,
    pub(crate) grant_key_previous: Option<Secret>,
    /// The cookie by which a grant knows its session.
    pub(crate) grant_cookie: String,
    pub(crate) limits: proxy::Limits,
}

/// What is held for back ends: `[holds]`.
#[derive(Clone, Debug)]
pub(crate) struct Holds {
    /// Publications are kept on disk over a restart.
    pub(crate) journal: bool,
    /// Where back ends publish without a token, unless that is off.
    pub(crate) publish_listen: Option<SocketAddr>,
    /// The Postgres database whose notifications are published; its URL may hold a password.
    pub(crate) notify_url: Option<Secret>,
    /// Who vouches for that database.
    pub(crate) notify_root: Option<NotifyRoot>,
    /// The name that they are sent under.
    pub(crate) notify_channel: String,
    pub(crate) channels_per_hold: usize,
    pub(crate) limits: holds::Limits,
    pub(crate) finite: holds::finite::Limits,
}

/// Who vouches for the database of the notifications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NotifyRoot {
    /// A certificate in PEM form.
    File(PathBuf),
    /// The system's roots.
    System,
}

impl Default for Front {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 8081)),
            to: Vec::new(),
            over_http: Vec::new(),
            tls: false,
            trusts_forwarded: false,
            grip_key: None,
            grip_issuer: "tidings".to_owned(),
            grant_path: None,
            grant_key: None,
            grant_key_previous: None,
            grant_cookie: "sessionid".to_owned(),
            limits: proxy::Limits::default(),
        }
    }
}

impl Default for Holds {
    fn default() -> Self {
        Self {
            journal: true,
            publish_listen: Some(SocketAddr::from(([127, 0, 0, 1], 5561))),
            notify_url: None,
            notify_root: None,
            notify_channel: "tidings".to_owned(),
            channels_per_hold: holds::limits::HOLD_CHANNELS_DEFAULT,
            limits: holds::Limits::default(),
            finite: holds::finite::Limits::default(),
        }
    }
}

impl Front {
    /// The routes that are written: `URL`, `/path=URL` or `host/path=URL`. Those for the same
    /// requests share them.
    pub(crate) fn routes(&self) -> Result<Vec<Route>, ConfigError> {
        let mut routes: Vec<Route> = Vec::new();
        for text in &self.to {
            let refuse = |message: String| ConfigError::BackEnd {
                text: text.clone(),
                message,
            };
            let (place, url) = match text.split_once('=') {
                // An equals sign may stand in the URL alone.
                Some((place, url)) if !place.contains("://") => (place, url),
                _ => ("", text.as_str()),
            };
            let origin: Origin = url.parse().map_err(|error| refuse(format!("{error}")))?;
            let slash = place.find('/').unwrap_or(place.len());
            let (host, prefix) = place.split_at(slash);
            let host = (!host.is_empty()).then(|| host.to_owned());
            let prefix = if prefix.is_empty() { "/" } else { prefix };
            let is_same = |route: &&mut Route| route.host == host && route.prefix == prefix;
            match routes.iter_mut().find(is_same) {
                Some(route) => route.back_ends.push(origin),
                None => routes.push(Route {
                    host,
                    prefix: prefix.to_owned(),
                    ..Route::to(origin)
                }),
            }
        }
        Ok(routes)
    }

    /// True if anything listens here: back ends may be elsewhere, and have streams alone held.
    pub(crate) const fn is_wanted(&self) -> bool {
        !self.to.is_empty() || self.grant_path.is_some()
    }

    /// Which URLs open streams by themselves, if any do.
    pub(crate) fn signed_urls(&self) -> Result<Option<SignedUrls>, ConfigError> {
        let (prefix, key) = match (&self.grant_path, &self.grant_key) {
            (Some(prefix), Some(key)) if prefix.starts_with('/') => (prefix, key),
            (None, None) if self.grant_key_previous.is_none() => return Ok(None),
            _ => return Err(ConfigError::HalfGrant),
        };
        let previous = self.grant_key_previous.as_ref().map(Secret::as_bytes);
        let secrets = self.grant_key.iter().chain(&self.grant_key_previous);
        let keys = GrantKeys::new(key.as_bytes(), previous);
        Ok(Some(SignedUrls {
            prefix: prefix.clone(),
            keys: secrets
                .filter_map(Secret::trimmed)
                .fold(keys, GrantKeys::accepting),
            cookie: self.grant_cookie.clone(),
        }))
    }

    /// Whom it believes where a request came from.
    pub(crate) const fn trust(&self) -> Trust {
        if self.trusts_forwarded {
            Trust::Append
        } else {
            Trust::Replace
        }
    }
}

impl Holds {
    /// The database whose notifications are published, if one is named.
    pub(crate) fn database(&self) -> Result<Option<Server>, ConfigError> {
        let Some(url) = &self.notify_url else {
            return Ok(None);
        };
        let server = Server::parse(url.as_str()).map_err(ConfigError::NotifyUrl)?;
        let root = match &self.notify_root {
            None => return Ok(Some(server)),
            Some(NotifyRoot::System) => "system".into(),
            Some(NotifyRoot::File(path)) => path.to_string_lossy(),
        };
        let server = server.with_root(&root).ok_or(ConfigError::NotifyPlain)?;
        Ok(Some(server))
    }
}

impl Settings {
    /// Where back ends publish without a token: where the settings say so, or where there is a
    /// back end.
    pub(crate) fn publish_listen(&self) -> Option<SocketAddr> {
        let is_wanted = self.front.is_wanted() || self.configured.contains("holds.publish_listen");
        self.holds.publish_listen.filter(|_| is_wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_ends_are_for_all_requests_or_for_those_of_a_host_and_a_path() {
        let front = Front {
            to: [
                "http://127.0.0.1:8000",
                "http://127.0.0.1:8001",
                "/api=http://127.0.0.1:9000",
                "app.example/x=https://back.example",
            ]
            .map(str::to_owned)
            .to_vec(),
            ..Front::default()
        };
        let routes = front.routes().unwrap();
        let shown: Vec<_> = routes
            .iter()
            .map(|route| (route.host.as_deref(), &*route.prefix, route.back_ends.len()))
            .collect();
        assert_eq!(
            shown,
            [
                (None, "/", 2),
                (None, "/api", 1),
                (Some("app.example"), "/x", 1)
            ]
        );
        let bad = Front {
            to: vec!["127.0.0.1:8000".to_owned()],
            ..Front::default()
        };
        assert!(bad.routes().unwrap_err().to_string().contains("proxy.to"));
    }
}
