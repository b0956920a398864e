//! Receipts: what is stored with a mutation's idempotency key, and who can have it replayed.

use std::sync::Once;
use std::time::{Duration, SystemTime};

use database::{Database, Error, Receipt, Row};
use matcher::key_parts;
use serde::{Deserialize, Serialize};
use serde_json::json;
use wire::ContentHash;

use super::{Mutated, MutationRequest};

/// What is stored beside the members of the response.
#[derive(Serialize, Deserialize)]
struct Stored<T> {
    written_at: SystemTime,
    /// See [`Fingerprint::inputs`]. Releases up to `448cdbb` stored none.
    #[serde(default)]
    inputs: Option<String>,
    #[serde(flatten)]
    response: T,
}

/// The digests by which a retry is recognised.
#[derive(Clone)]
pub(super) struct Fingerprint {
    /// A retry with another one is refused.
    pub(super) request: String,
    /// Covers the claims that the SQL uses. A renewed token can change them, so a retry with
    /// other values is still a retry.
    inputs: String,
}

impl Fingerprint {
    pub(super) fn new(request: &MutationRequest, body: &str, bound: &[Row]) -> Self {
        let inputs = json!(key_parts(bound.iter().flatten()));
        let mut call = json!([request.name, body]);
        if request.claims.subject().is_none() && !request.claims.is_anonymous() {
            // Callers without `sub` share their keys, so the claims in use must tell them apart.
            // Stored receipts have this form for a numeric `sub` too.
            call = json!([call, inputs]);
        }
        Self {
            request: ContentHash::of(call.to_string().as_bytes()).to_string(),
            inputs: ContentHash::of(inputs.to_string().as_bytes()).to_string(),
        }
    }

    pub(super) fn matches(&self, receipt: &Receipt) -> bool {
        receipt.digest == self.request
    }

    /// The key of the request's receipt: its former key if an earlier release has stored this
    /// request there, and otherwise its own.
    pub(super) async fn find_key(
        &self,
        request: &MutationRequest,
        database: &dyn Database,
    ) -> Result<Option<String>, Error> {
        let within_tenant = |key: &str| format!("{key} {}", json!(request.claims.tenant_claim()));
        if let Some(former) = request.former_key.as_deref().map(within_tenant)
            && let Some(receipt) = database.mutations()?.receipt(&former).await?
            && self.matches(&receipt)
            && stored_inputs(&receipt.response).is_none()
        {
            return Ok(Some(former));
        }
        Ok(request.key.as_deref().map(within_tenant))
    }

    pub(super) fn encode(&self, response: &Mutated) -> String {
        let stored = Stored {
            written_at: SystemTime::now(),
            inputs: Some(self.inputs.clone()),
            response,
        };
        serde_json::to_string(&stored).expect("a response is plain data")
    }

    /// Removes the records from a replayed `response` if the `stored` write used other claims.
    /// This caller may then belong to a tenant that `auth.tenant_claim` does not reveal.
    pub(super) fn redact(&self, name: &str, stored: &str, response: &mut Mutated) {
        static WARNING: Once = Once::new();

        if stored_inputs(stored).is_some_and(|inputs| inputs != self.inputs) {
            WARNING.call_once(|| {
                tracing::warn!(
                    name,
                    "a user repeated an idempotency key with other claims, and nothing was \
                     written; if a claim names the tenant, set `auth.tenant_claim` to it"
                );
            });
            response.records_omitted |= !response.records.is_empty();
            response.records.clear();
        }
    }
}

/// The time since `response` was stored, or the maximum if it is unknown.
pub(super) fn age(response: &str) -> Duration {
    let stored = serde_json::from_str::<Stored<()>>(response);
    stored.map_or(Duration::MAX, |stored| {
        stored.written_at.elapsed().unwrap_or_default()
    })
}

fn stored_inputs(response: &str) -> Option<String> {
    serde_json::from_str::<Stored<()>>(response).ok()?.inputs
}
