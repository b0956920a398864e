//! Resource URIs, and the routes and scopes that they stand for.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use source::{Code, Fault};
use tidings_http::query::{self, Query};

use crate::limits::URI_BYTES_MAX;

pub(crate) const DOCUMENTS: &str = "tidings://documents";
pub(crate) const QUERIES: &str = "tidings://queries/";
pub(crate) const SEARCH: &str = "tidings://search";

const COMPONENT: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const PATH: &AsciiSet = &COMPONENT.remove(b'/');

/// What a URI refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Resource {
    pub(crate) kind: Kind,
    /// The path and query at which the HTTP API serves it.
    pub(crate) target: String,
    /// The scope that contains its changes.
    pub(crate) scope: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Document,
    Folder,
    Query,
    Search,
}

impl Resource {
    pub(crate) fn parse(uri: &str) -> Result<Self, Fault> {
        if uri.len() > URI_BYTES_MAX {
            let detail = format!("the URI exceeds {URI_BYTES_MAX} bytes");
            return Err(Fault::detailed(Code::BadParameter, detail));
        }
        let (base, query) = uri.split_once('?').unwrap_or((uri, ""));
        let query = Query::parse(query)?;
        let params = query_string(query.pairs());
        let path = base.strip_prefix(DOCUMENTS);
        let (kind, target, scope) = if let Some(path) = path.filter(|it| it.starts_with('/')) {
            let path = absolute(&query::decode(path)?);
            let kind = match path.ends_with('/') {
                true => Kind::Folder,
                false => Kind::Document,
            };
            (kind, document_target(&path), format!("doc:{path}"))
        } else if let Some(name) = base
            .strip_prefix(QUERIES)
            .filter(|it| wire::is_channel_name(it))
        {
            let scope = format!("query:{name}{params}");
            (Kind::Query, format!("/v1/queries/{name}"), scope)
        } else if base == SEARCH {
            let folder = folder(query.one("in")?.unwrap_or("/"));
            (Kind::Search, "/v1/lookup".into(), format!("doc:{folder}"))
        } else {
            let detail = format!("a URI begins with {DOCUMENTS}/, {QUERIES} or {SEARCH}");
            return Err(Fault::detailed(Code::NotFound, detail));
        };
        Ok(Self {
            kind,
            target: target + &params,
            scope,
        })
    }
}

/// The URI of the document or folder at the absolute `path`.
pub(crate) fn of_path(path: &str) -> String {
    format!("{DOCUMENTS}{}", utf8_percent_encode(path, PATH))
}

/// The route of the document or folder at `path`.
pub(crate) fn document_target(path: &str) -> String {
    let path = absolute(path);
    format!("/v1/documents{}", utf8_percent_encode(&path, PATH))
}

/// `path` with a slash at each end.
pub(crate) fn folder(path: &str) -> String {
    absolute(&format!("{}/", path.trim_end_matches('/')))
}

/// A template that is expanded with an absolute path yields two leading slashes.
fn absolute(path: &str) -> String {
    format!("/{}", path.trim_start_matches('/'))
}

/// Encodes `pairs` after a `?`, unless there are none.
pub(crate) fn query_string<'a, V: AsRef<str>>(
    pairs: impl IntoIterator<Item = (&'a str, V)>,
) -> String {
    let encode = |(index, (name, value)): (usize, (&str, V))| {
        let [name, value] = [name, value.as_ref()].map(|it| utf8_percent_encode(it, COMPONENT));
        format!("{}{name}={value}", if index == 0 { '?' } else { '&' })
    };
    pairs.into_iter().enumerate().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_uri_of_a_path_names_that_path(path in "(/[a.%?#&+ é]{1,4}){1,3}/?") {
            let resource = Resource::parse(&of_path(&path)).unwrap();
            prop_assert_eq!(resource.scope, format!("doc:{path}"));
            let route = query::decode(&resource.target).unwrap();
            prop_assert_eq!(route, format!("/v1/documents{path}"));
        }

        #[test]
        fn any_uri_is_rejected_or_maps_to_a_route_of_its_kind(
            uri in "tidings://(documents|queries|search)/?([a/.?=&%#é ]|%2F|in=){0,12}",
        ) {
            let Ok(Resource { kind, target, .. }) = Resource::parse(&uri) else { return Ok(()) };
            let target: hyper::Uri = target.parse().unwrap();
            let is_expected = match kind {
                Kind::Document | Kind::Folder => target.path().starts_with("/v1/documents/"),
                Kind::Query => target.path().rsplit_once('/').unwrap().0 == "/v1/queries",
                Kind::Search => target.path() == "/v1/lookup",
            };
            prop_assert!(is_expected, "{target}");
        }
    }
}
