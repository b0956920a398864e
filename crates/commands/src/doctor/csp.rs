//! Finds what a Content Security Policy lacks for a page's requests.
//!
//! A recorder must guess its page's origin. Here every URL is known, so the match is exact.

use url::Url;

const SCRIPT: &[&str] = &["script-src-elem", "script-src", "default-src"];
const CONNECT: &[&str] = &["connect-src", "default-src"];

/// The policies of one response.
pub(super) struct Policies<'a> {
    /// All values of the header, joined by commas.
    pub(super) header: &'a str,
    pub(super) page: &'a Url,
    /// The nonce of the script's tag.
    pub(super) nonce: &'a str,
}

impl Policies<'_> {
    /// The URL that a browser requests for `reference`.
    pub(super) fn resolve(&self, reference: &str) -> Option<Url> {
        let mut url = self.page.join(reference).ok()?;
        if self.header.contains("upgrade-insecure-requests") {
            url.set_scheme("https").ok()?;
        }
        Some(url)
    }

    /// What to change so that the page can run `scripts`, refetch itself and open `socket`.
    pub(super) fn fixes(&self, scripts: &[Url], socket: &Url) -> Vec<String> {
        let mut socket = socket.clone();
        let scheme = socket.scheme().replace("http", "ws");
        let _ = socket.set_scheme(&scheme);
        let mut fixes = Vec::new();
        for policy in self.header.split(',') {
            fixes.extend(
                scripts
                    .iter()
                    .filter_map(|url| self.fix(policy, SCRIPT, url)),
            );
            fixes.extend(self.fix(policy, CONNECT, self.page));
            fixes.extend(self.fix(policy, CONNECT, &socket));
        }
        fixes.sort();
        fixes.dedup();
        fixes
    }

    /// The first of the directives in `names` that `policy` has applies.
    fn fix(&self, policy: &str, names: &[&str], url: &Url) -> Option<String> {
        let (name, sources) = names
            .iter()
            .find_map(|name| Some((name, sources(policy, name)?)))?;
        if names == SCRIPT {
            if sources.iter().any(|source| self.is_own_nonce(source)) {
                return None;
            }
            if sources.contains(&"'strict-dynamic'") {
                return Some(format!("give the tag a nonce that {name} lists"));
            }
        }
        let is_allowed = sources.iter().any(|source| self.matches(source, url));
        (!is_allowed).then(|| format!("add `{}` to {name}", url.origin().ascii_serialization()))
    }

    fn is_own_nonce(&self, source: &str) -> bool {
        let parts = source.trim_matches('\'').split_once('-');
        parts.is_some_and(|(kind, value)| kind.eq_ignore_ascii_case("nonce") && value == self.nonce)
    }

    fn matches(&self, source: &str, url: &Url) -> bool {
        let source = source.to_ascii_lowercase();
        let has_scheme = |scheme: &str| matches!(url.scheme().strip_prefix(scheme), Some("" | "s"));
        if source == "*" {
            return true;
        }
        if source == "'self'" {
            return url.authority() == self.page.authority();
        }
        if let Some(scheme) = source.strip_suffix(':') {
            return has_scheme(scheme);
        }
        let without_scheme = (self.page.scheme(), source.as_str());
        let (scheme, rest) = source.split_once("://").unwrap_or(without_scheme);
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = authority.split_once(':').unwrap_or((authority, ""));
        let url_host = url.host_str().unwrap_or_default();
        let has_host = match host.strip_prefix('*') {
            Some(suffix) => url_host.ends_with(suffix),
            None => url_host == host,
        };
        let has_port = match port {
            "*" => true,
            "" => url.port().is_none(),
            _ => port.parse().ok() == url.port_or_known_default(),
        };
        let url_path = url.path().to_ascii_lowercase();
        let is_directory = path.is_empty() || path.ends_with('/');
        let has_path = url_path == path || (is_directory && url_path.starts_with(path));
        has_scheme(scheme) && has_host && has_port && has_path
    }
}

fn sources<'a>(policy: &'a str, name: &str) -> Option<Vec<&'a str>> {
    // Browsers ignore a directive that is not ASCII.
    let mut directives = policy.split(';').filter(|text| text.is_ascii());
    directives.find_map(|directive| {
        let mut words = directive.split_whitespace();
        words
            .next()?
            .eq_ignore_ascii_case(name)
            .then(|| words.collect())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_policy_needs_a_fix_if_the_shared_vectors_say_that_it_blocks() {
        let vectors = include_str!("../../../../clients/csp-vectors.json");
        let vectors: Value = serde_json::from_str(vectors).unwrap();
        let mut groups = vectors["groups"].as_object().unwrap().clone();
        groups.remove("a proxy may have replaced the host").unwrap();
        for (group, cases) in &groups {
            for case in cases.as_array().unwrap() {
                let get = |key: &str| {
                    let default = &vectors["defaults"][key];
                    case.get(key).unwrap_or(default).as_str().unwrap()
                };
                let host = get("host").split(',').next().unwrap();
                let scheme = if host.ends_with(":8000") {
                    "http"
                } else {
                    "https"
                };
                let page = Url::parse(&format!("{scheme}://{host}/")).unwrap();
                let policies = Policies {
                    header: get("policy"),
                    page: &page,
                    nonce: get("nonce"),
                };
                let server = policies.resolve(&format!("{}/v1/", get("server"))).unwrap();
                let fixes = policies.fixes(&[page.clone(), server.clone()], &server);
                let is_blocked = case["fixes"][0].is_string() || group.starts_with("blocked");
                assert_eq!(!fixes.is_empty(), is_blocked, "{case}: {fixes:?}");
            }
        }
    }
}
