//! Whose share a request uses.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use auth::{Claims, Identity};

use crate::network::Network;

/// A caller, as limits count them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Account {
    /// Work that no caller has asked for, or whose caller is not known.
    #[default]
    Server,
    /// The connections of an address. They are admitted before their user is known, so they must
    /// not share the account of its guests.
    Address(Network),
    /// Those at an address who have neither a user nor a token.
    Guest(Network),
    /// The pages of one route of the application, whose subscriptions have no user.
    Route(Arc<str>),
    /// A capability token, by its label.
    Token(Arc<str>),
    /// A user. Everyone of a tenant without `claims.sub` counts as one.
    User(Arc<Identity>),
}

impl Account {
    /// The caller with these claims.
    pub fn of(claims: &Claims, address: Option<IpAddr>) -> Self {
        let token = || Some(Self::Token(claims.id("token")?.into()));
        let guest = || Some(Self::Guest(Network::of(address?)));
        let user = Self::user(claims.identity());
        user.or_else(token).or_else(guest).unwrap_or_default()
    }

    /// `None` if `identity` has neither a subject nor a tenant.
    pub fn user(identity: Identity) -> Option<Self> {
        (identity != Identity::default()).then(|| Self::User(identity.into()))
    }

    /// The connections from `address`.
    pub fn address(address: IpAddr) -> Self {
        Self::Address(Network::of(address))
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server => write!(f, "the server"),
            Self::Address(network) => write!(f, "connections from {network}"),
            Self::Guest(network) => write!(f, "guests at {network}"),
            Self::Route(name) => write!(f, "route {name}"),
            Self::Token(label) => write!(f, "token {label}"),
            Self::User(identity) => {
                let user = identity.subject.iter().map(|name| format!("user {name}"));
                let tenant = identity.tenant.iter().map(|name| format!("tenant {name}"));
                f.write_str(&Vec::from_iter(user.chain(tenant)).join(" of "))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn an_address_counts_only_without_a_user_or_a_token() {
        for (claims, name) in [
            (json!({"sub": 1, "org": "a"}), "user 1 of tenant a"),
            (json!({"sub": "1", "token": "ci"}), "user 1"),
            (json!({"org": "a"}), "tenant a"),
            (json!({"token": "ci"}), "token ci"),
            (json!({"role": "anon"}), "guests at 2001:db8::"),
        ] {
            let claims = Claims::new(from_value(claims).unwrap(), None).with_tenant_from("org");
            let account = Account::of(&claims, "2001:db8::7".parse().ok());
            assert_eq!(account.to_string(), name);
        }
    }
}
