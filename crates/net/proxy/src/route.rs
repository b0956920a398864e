//! Which back end a request goes to.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hyper::Uri;
use hyper::header::HOST;
use hyper::http::request::Parts;
use hyper::http::uri::PathAndQuery;

use crate::back_end::BackEnd;
use crate::config::{ConfigError, Route};
use crate::failure::Failure;
use crate::mount;

/// Back ends of one route; those that were tried are bits of a number.
const BACK_ENDS_MAX: usize = 64;

/// A route that is known to work.
pub(crate) struct Way {
    host: Option<String>,
    /// Without its last slash: empty for everything.
    prefix: String,
    strip: String,
    back_ends: Vec<Arc<BackEnd>>,
    /// Where the search begins, so that back ends with equally much to do take turns.
    next: AtomicUsize,
}

/// A request with this extension goes where one for that path does, so that a back end can be told
/// more about an earlier request at a path of another's.
#[derive(Clone, Debug)]
pub struct Along(pub Uri);

/// Checks the routes and orders them, the most particular first.
pub(crate) fn ways(
    routes: Vec<Route>,
    mut back_end: impl FnMut(crate::Origin) -> Arc<BackEnd>,
) -> Result<Vec<Way>, ConfigError> {
    let mut ways = Vec::with_capacity(routes.len());
    let mut known = BTreeSet::new();
    for route in routes {
        check(&route)?;
        let way = Way {
            host: route.host,
            prefix: trim(&route.prefix),
            strip: route.strip.as_deref().map(trim).unwrap_or_default(),
            back_ends: route.back_ends.into_iter().map(&mut back_end).collect(),
            next: AtomicUsize::new(0),
        };
        let host = way.host.as_deref().unwrap_or_default().to_ascii_lowercase();
        if !known.insert((host.clone(), way.prefix.clone())) {
            return Err(ConfigError::Repeated(format!("{host}{}/", way.prefix)));
        }
        ways.push(way);
    }
    ways.sort_by_key(|way| std::cmp::Reverse((way.host.is_some(), way.prefix.len())));
    Ok(ways)
}

fn check(route: &Route) -> Result<(), ConfigError> {
    let prefix = &route.prefix;
    if !prefix.starts_with('/') || prefix.contains(['?', '#']) {
        return Err(ConfigError::Prefix(prefix.clone()));
    }
    if !(1..=BACK_ENDS_MAX).contains(&route.back_ends.len()) {
        return Err(ConfigError::BackEnds(prefix.clone()));
    }
    match &route.strip {
        Some(strip) if !begins(&trim(prefix), &trim(strip)) => Err(ConfigError::Strip {
            strip: strip.clone(),
            prefix: prefix.clone(),
        }),
        _ => Ok(()),
    }
}

fn trim(prefix: &str) -> String {
    prefix.trim_end_matches('/').to_owned()
}

/// True if the path begins with the whole segments of the prefix.
fn begins(path: &str, prefix: &str) -> bool {
    let rest = path.strip_prefix(prefix);
    rest.is_some_and(|rest| prefix.is_empty() || rest.is_empty() || rest.starts_with('/'))
}

/// The way of a request.
pub(crate) fn find<'a>(ways: &'a [Way], head: &Parts) -> Option<&'a Way> {
    let along = head.extensions.get::<Along>();
    let path = along.map_or(&head.uri, |Along(uri)| uri).path();
    let mut of_host = ways.iter().take_while(|way| way.host.is_some()).peekable();
    if of_host.peek().is_some()
        && let Some(host) = host(head)
    {
        let found = of_host.find(|way| {
            let is_for = |name: &String| name.eq_ignore_ascii_case(host);
            way.host.as_ref().is_some_and(is_for) && begins(path, &way.prefix)
        });
        if found.is_some() {
            return found;
        }
    }
    ways.iter()
        .find(|way| way.host.is_none() && begins(path, &way.prefix))
}

/// The host that a request is for, without its port.
fn host(head: &Parts) -> Option<&str> {
    if let Some(host) = head.uri.host() {
        return Some(host);
    }
    let host = head.headers.get(HOST)?.to_str().ok()?;
    let port = host
        .rfind(':')
        .filter(|colon| !host[*colon..].contains(']'));
    Some(port.map_or(host, |colon| &host[..colon]))
}

impl Way {
    /// Refuses a path that could leave the one that a back end is mounted below.
    pub(crate) fn check_path(&self, path: &str) -> Result<(), Failure> {
        let origins = self.back_ends.iter().map(|back_end| &back_end.origin);
        let mut mounts = origins.filter_map(|origin| origin.mount.as_ref());
        if mounts.any(|mount| !mount.base.is_empty()) {
            mount::check_path(path)?;
        }
        Ok(())
    }

    /// The back end with the least to do of those that can be reached, as far as is known, or else
    /// of all. None if all were tried.
    pub(crate) fn choose(&self, tried: &mut u64) -> Option<&Arc<BackEnd>> {
        let len = self.back_ends.len();
        let first = match len {
            1 => 0,
            _ => self.next.fetch_add(1, Ordering::Relaxed),
        };
        let places = (0..len).map(|step| first.wrapping_add(step) % len);
        let place = places
            .filter(|place| *tried & (1 << place) == 0)
            .min_by_key(|place| {
                let back_end = &self.back_ends[*place];
                (back_end.is_passed_over(), back_end.pending())
            })?;
        *tried |= 1 << place;
        Some(&self.back_ends[place])
    }

    /// What the back end is asked for: path and query byte for byte, but for what is stripped.
    pub(crate) fn target(&self, uri: Uri) -> Uri {
        if self.strip.is_empty() && uri.authority().is_none() {
            return uri;
        }
        let whole = uri.into_parts().path_and_query;
        let whole = whole.unwrap_or_else(|| PathAndQuery::from_static("/"));
        let Some(rest) = whole.as_str().strip_prefix(&self.strip) else {
            return Uri::from(whole);
        };
        if self.strip.is_empty() {
            return Uri::from(whole);
        }
        let slash = if rest.starts_with('/') { "" } else { "/" };
        let rest = PathAndQuery::try_from(format!("{slash}{rest}"));
        Uri::from(rest.expect("the end of a path behind a slash is a path"))
    }
}
