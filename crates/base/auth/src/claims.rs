//! What is known of a caller: the claims that policies read.

use jiff::Timestamp;
use serde_json::{Map, Value};

use crate::{Identity, json};

/// The claims that OAuth defines as words with spaces between them.
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];

/// What is known of a caller: an object whose members policies read as `claims.NAME`.
///
/// Those of an anonymous caller are empty, so that `claims.sub != null` tells the two apart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claims {
    members: Map<String, Value>,
    expires: Option<Timestamp>,
    tenant: Option<Box<Value>>,
}

impl Claims {
    /// The claims of somebody who showed nothing.
    pub fn anonymous() -> Self {
        Self::default()
    }

    /// Claims that end at `expires`, if they do.
    pub const fn new(members: Map<String, Value>, expires: Option<Timestamp>) -> Self {
        Self {
            members,
            expires,
            tenant: None,
        }
    }

    /// Takes the caller's tenant from `claim`, which is the value of `auth.tenant_claim`.
    #[must_use]
    pub fn with_tenant_from(mut self, claim: &str) -> Self {
        self.tenant = self.members.get(claim).cloned().map(Box::new);
        self
    }

    /// The elements of `text`, the value of the claim at `path`, where a list is expected. Only a
    /// scope is split at its spaces: the group `Former Admins` is not `Admins`.
    pub fn elements<'a>(path: &[String], text: &'a str) -> Vec<&'a str> {
        match path.last() {
            Some(name) if SCOPE_CLAIMS.contains(&&**name) => text.split_whitespace().collect(),
            _ => vec![text],
        }
    }

    /// The claims of whoever showed a capability token with this label: `claims.token`.
    ///
    /// It is no `sub`: a label says which token it was, not who the caller is.
    pub fn of_token(label: &str) -> Self {
        let mut members = Map::new();
        members.insert("token".to_owned(), label.into());
        Self::new(members, None)
    }

    /// True if nothing is known.
    pub fn is_anonymous(&self) -> bool {
        self.members.is_empty()
    }

    /// The members.
    pub const fn members(&self) -> &Map<String, Value> {
        &self.members
    }

    /// Who the caller is.
    pub fn identity(&self) -> Identity {
        Identity::from_claims(self.members.get("sub"), self.tenant_claim())
    }

    /// The tenant as the issuer wrote it. To compare callers, use [`identity`](Self::identity).
    pub fn tenant_claim(&self) -> Option<&Value> {
        self.tenant.as_deref()
    }

    /// `sub`, if it is a string. To compare callers, use [`identity`](Self::identity).
    pub fn subject(&self) -> Option<&str> {
        self.members.get("sub").and_then(Value::as_str)
    }

    /// The value of `claim` as an id: a non-empty string, or an integer in decimal.
    pub fn id(&self, claim: &str) -> Option<String> {
        match self.members.get(claim)? {
            Value::String(text) if !text.is_empty() => Some(text.clone()),
            Value::Number(number) => number.as_i128().map(|it| it.to_string()),
            other => json::long_number(other)
                .filter(|number| !number.contains(['.', 'E', 'e']))
                .map(str::to_owned),
        }
    }

    /// From when on the claims are void.
    pub const fn expires(&self) -> Option<Timestamp> {
        self.expires
    }

    /// True from the instant at which the claims are void.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|expires| now >= expires)
    }
}
