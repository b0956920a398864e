//! An MCP resource URI stays within the route of its kind, and is watched where it is read.

#![no_main]

#[allow(dead_code, reason = "the parser uses one of the limits")]
#[path = "../../crates/content/mcp/src/limits.rs"]
mod limits;
#[path = "../../crates/content/mcp/src/uri.rs"]
mod uri;

use libfuzzer_sys::fuzz_target;
use tidings_http::query::{self, Query};
use uri::{Kind, Resource};

fuzz_target!(|input: &str| {
    let Ok(resource) = Resource::parse(input) else {
        return;
    };
    let target: http::Uri = resource.target.parse().unwrap();
    assert_eq!(target.to_string(), resource.target);
    let route = query::decode(target.path()).unwrap();
    let params = Query::parse(target.query().unwrap_or_default()).unwrap();
    let given = input.split_once('?').unwrap_or_default().1;
    assert_eq!(params, Query::parse(given).unwrap());
    match resource.kind {
        Kind::Document | Kind::Folder => {
            let path = resource.scope.strip_prefix("doc:").unwrap();
            assert!(path.starts_with('/') && !path.starts_with("//"));
            assert_eq!(route, format!("/v1/documents{path}"));
            // Percent-encoding may take the URI beyond its length limit.
            if let Ok(again) = Resource::parse(&uri::of_path(path)) {
                assert_eq!(again.scope, resource.scope);
            }
        }
        Kind::Query => {
            assert_eq!(route.rsplit_once('/').unwrap().0, "/v1/queries");
            let scope = resource.scope.strip_prefix("query:").unwrap();
            assert_eq!(resource.target, format!("/v1/queries/{scope}"));
        }
        Kind::Search => {
            assert_eq!(route, "/v1/lookup");
            let folder = params.one("in").unwrap().unwrap_or_default();
            let watched = resource.scope.strip_prefix("doc:").unwrap();
            assert_eq!(watched.trim_matches('/'), folder.trim_matches('/'));
            assert!(watched.ends_with('/'));
        }
    }
});
