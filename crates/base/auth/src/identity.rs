//! Decides when two callers are the same, for handles, idempotency keys and quotas.

use std::fmt;

use serde_json::Value;

use crate::json;

/// A subject within a tenant. Two tenants can both have a user `1`.
///
/// A string claim counts as its text and any other as its JSON, so `1` and `"1"` are one subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Identity {
    /// From `claims.sub`.
    pub subject: Option<String>,
    /// From the claim that `auth.tenant_claim` names.
    pub tenant: Option<String>,
}

impl Identity {
    pub(crate) fn from_claims(subject: Option<&Value>, tenant: Option<&Value>) -> Self {
        let text = |claim: &Value| match claim {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            other => Some(json::to_string(other)),
        };
        Self {
            subject: subject.and_then(text),
            tenant: tenant.and_then(text),
        }
    }
}

impl fmt::Display for Identity {
    /// A text that no other identity has. Stored idempotency keys depend on it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(tenant) = &self.tenant {
            write!(f, "tenant {} {tenant} ", tenant.len())?;
        }
        if let Some(subject) = &self.subject {
            write!(f, "subject {subject}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use crate::Claims;

    #[test]
    fn the_stored_text_separates_subjects_and_tenants_but_not_their_forms() {
        for (claims, text) in [
            (json!({}), ""),
            (json!({"sub": "1", "org": null}), "subject 1"),
            (json!({"sub": 1, "tenant": "a"}), "subject 1"),
            (json!({"sub": 1, "org": 7}), "tenant 1 7 subject 1"),
            (json!({"sub": "1", "org": "7"}), "tenant 1 7 subject 1"),
            (json!({"org": "7 subject 1"}), "tenant 11 7 subject 1 "),
            (json!({"sub": 1.5, "org": [7]}), "tenant 3 [7] subject 1.5"),
        ] {
            let claims = Claims::new(from_value(claims).unwrap(), None).with_tenant_from("org");
            assert_eq!(claims.identity().to_string(), text);
        }
    }
}
