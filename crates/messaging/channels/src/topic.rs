//! A channel with values for its params.

use std::cmp::Ordering;
use std::fmt::{self, Write as _};
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};

use serde_json::{Map, Value};
use wire::ChannelScope;

use crate::declaration::{Declaration, ParamKind};
use crate::policy::Right;

const PREFIX: &str = "channel:";

/// The text of [`Topic::unnamed`].
pub(crate) const UNNAMED: &str = "$internal";

/// Most canonical texts fit without a reallocation.
const TEXT_LEN_TYPICAL: usize = 64;

/// A channel with values for its params: what sockets follow and events are published to.
///
/// Cloning shares it. Two are equal if their canonical texts are.
#[derive(Clone)]
pub struct Topic(Arc<Inner>);

struct Inner {
    /// The canonical scope, such as `channel:room?id=42`.
    text: Arc<str>,
    declaration: Arc<Declaration>,
    /// Built on first use. A backend's publish needs none, and its event would retain them.
    params: OnceLock<Map<String, Value>>,
}

impl Topic {
    /// The topic of `declaration` that `scope` names: params that are not declared are passed
    /// over, each declared one must be there and fit its kind.
    pub(crate) fn of(declaration: &Arc<Declaration>, scope: &ChannelScope) -> Option<Self> {
        for (name, kind) in declaration.params() {
            value(kind, scope.param(name)?)?;
        }
        let mut text = String::with_capacity(TEXT_LEN_TYPICAL);
        if scope.params().count() == declaration.params().count() {
            write!(text, "{PREFIX}{scope}").ok()?;
        } else {
            let declared = declaration.params();
            let params = declared.filter_map(|(name, _)| Some((name, scope.param(name)?)));
            let canonical = ChannelScope::new(declaration.name(), params).ok()?;
            write!(text, "{PREFIX}{canonical}").ok()?;
        }
        Some(Self(Arc::new(Inner {
            text: text.into(),
            declaration: declaration.clone(),
            params: OnceLock::new(),
        })))
    }

    /// The *wildcard* of a channel with params, by which an observer follows all of its topics.
    /// Its text is their common prefix, such as `channel:room?`.
    pub(crate) fn wildcard(declaration: &Arc<Declaration>) -> Self {
        Self(Arc::new(Inner {
            text: format!("{PREFIX}{}?", declaration.name()).into(),
            declaration: declaration.clone(),
            params: Map::new().into(),
        }))
    }

    /// A topic that no scope names, and so has no subscribers.
    pub(crate) fn unnamed() -> Self {
        let declaration = Declaration::named("internal").policy("false").build();
        Self(Arc::new(Inner {
            text: UNNAMED.into(),
            declaration: Arc::new(declaration.expect("the declaration is valid")),
            params: Map::new().into(),
        }))
    }

    /// The canonical scope, such as `channel:room?id=42`.
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// The channel.
    pub fn declaration(&self) -> &Declaration {
        &self.0.declaration
    }

    /// The params, numbers as numbers.
    pub fn params(&self) -> &Map<String, Value> {
        self.0.params.get_or_init(|| {
            let parse = || {
                let scope: ChannelScope = self.as_str().strip_prefix(PREFIX)?.parse().ok()?;
                let param = |(name, kind): (&str, _)| {
                    Some((name.to_owned(), value(kind, scope.param(name)?)?))
                };
                self.declaration()
                    .params()
                    .map(param)
                    .collect::<Option<_>>()
            };
            parse().expect("the text was made from valid params")
        })
    }

    /// Where a client reads the state after a gap, if the channel has such a place.
    pub fn catch_up(&self) -> Option<String> {
        let template = self.declaration().catch_up();
        let template = template.filter(|_| !self.is_wildcard())?;
        let mut filled = template.to_owned();
        // The canonical text has the values percent-encoded, so they contain no braces.
        let (_, query) = self.as_str().split_once('?').unwrap_or_default();
        for (name, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            filled = filled.replace(&format!("{{{name}}}"), value);
        }
        Some(filled)
    }

    /// True if a reload has changed or removed its channel since it was made.
    pub fn is_retired(&self) -> bool {
        self.declaration().is_retired()
    }

    /// True if its policy for `right` queries the database.
    pub fn has_policy_query(&self, right: Right) -> bool {
        self.declaration().policy_query(right).is_some()
    }

    pub(crate) fn needs_log(&self) -> bool {
        self.declaration().needs_log()
    }

    /// The scope that frames carry. That of a wildcard is its channel alone.
    pub(crate) fn scope(&self) -> &str {
        self.as_str().trim_end_matches('?')
    }

    pub(crate) fn is_wildcard(&self) -> bool {
        self.0.text.ends_with('?')
    }

    /// True if it is `other`, or the wildcard of its channel.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self == other || self.is_wildcard() && other.as_str().starts_with(self.as_str())
    }

    pub(crate) fn feed_scope(&self) -> feed::Scope {
        if self.is_wildcard() {
            feed::Scope::Prefix(self.0.text.clone())
        } else {
            feed::Scope::Exact(self.0.text.clone())
        }
    }
}

/// The value of a param, if `text` is one: what a row's column may hold as well.
fn value(kind: ParamKind, text: &str) -> Option<Value> {
    match kind {
        ParamKind::Int => {
            let number: i64 = text.parse().ok()?;
            // One spelling a number, or one topic would have several.
            (number.to_string() == text).then(|| number.into())
        }
        ParamKind::Text => {
            // Dots would change the path of a catch-up URL, even when percent-encoded.
            let is_reserved = matches!(text, "" | "." | "..");
            (!is_reserved && !text.contains(char::is_control)).then(|| text.into())
        }
    }
}

/// Why `scope` is not a topic of `declaration`, unless it is one.
pub fn invalid_param(declaration: &Declaration, scope: &ChannelScope) -> Option<String> {
    declaration.params().find_map(|(name, kind)| {
        let problem = match (scope.param(name), kind) {
            (Some(text), _) if value(kind, text).is_some() => return None,
            (None, _) => "is missing",
            (_, ParamKind::Int) => "must be an integer without leading zeros",
            (_, ParamKind::Text) => "must not be empty, `.` or `..`, or have control characters",
        };
        Some(format!("the param `{name}` {problem}"))
    })
}

impl PartialEq for Topic {
    fn eq(&self, other: &Self) -> bool {
        self.0.text == other.0.text
    }
}

impl Eq for Topic {}

impl PartialOrd for Topic {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Topic {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.text.cmp(&other.0.text)
    }
}

impl Hash for Topic {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.text.hash(state);
    }
}

impl fmt::Display for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Topic({self})")
    }
}
