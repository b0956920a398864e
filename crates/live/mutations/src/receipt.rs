//! Receipts: what is stored with a mutation's idempotency key, and who can have it replayed.
//!
//! A deployment or a renewed token can come between a write and its retry. The receipt therefore
//! describes the [`FirstCall`] in terms that do not depend on the declaration. If the user `1` of
//! the organisation `a` has sent `{"id": 7}`, a request with the same key gets:
//!
//! ```text
//! parameters   claims                          response
//! {"id": 7}    sub 1, org a, a later `exp`     the stored one, whatever is declared by now
//! {"id": 7}    sub 1, org b                    idempotency-key-reused
//! {"id": 8}    any                             idempotency-key-reused
//! ```
//!
//! In doubt, the request is refused. Nothing is ever written twice.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use auth::Claims;
use database::{Database, Error, Receipt, Row};
use matcher::key_parts;
use rows::schema::mutation::Mutation;
use rows::schema::mutation::claims::{self, ClaimPath};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use source::{Code, Fault};
use sql::Params;
use wire::ContentHash;

use crate::claims::lasting;
use crate::events::{Events, needs_log};
use crate::request::{Mutated, MutationRequest};

/// What is stored beside the members of the response.
#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(default)]
    written_at: Option<SystemTime>,
    /// See [`Fingerprint::inputs`]. Releases up to `448cdbb` stored none.
    #[serde(default)]
    inputs: Option<String>,
    /// Releases up to `1955d2f` stored none.
    #[serde(default, rename = "call_v1")]
    call: Option<FirstCall>,
}

/// It is never parsed as a whole: `flatten` would fail on an action's number such as `1e999`.
#[derive(Serialize)]
struct StoredResponse<'a> {
    #[serde(flatten)]
    stored: Stored,
    #[serde(flatten)]
    response: &'a Mutated,
}

impl Stored {
    fn parse(response: &str) -> Option<Self> {
        serde_json::from_str(response).ok()
    }
}

/// The call that made a write.
#[derive(Clone, Serialize, Deserialize)]
struct FirstCall {
    /// The digest of the mutation's name, and of its parameters as they were sent.
    sent: String,
    /// The claims that the mutation read.
    used_claims: BTreeSet<ClaimPath>,
    /// True if it can read any claim, as an action and the row policies of a role can.
    is_action: bool,
    /// The digest of those claims.
    claims: String,
    /// The digest of the events.
    events: String,
}

impl FirstCall {
    fn has_claims(&self, claims: &Claims) -> bool {
        self.claims == claims_digest(claims, &self.used_claims, self.is_action)
    }

    fn is_repeated_by(&self, request: &MutationRequest) -> bool {
        let claims = &request.claims;
        self.sent == sent_digest(request) && (!shares_keys(claims) || self.has_claims(claims))
    }
}

/// The digests by which a retry is recognised.
#[derive(Clone)]
pub(super) struct Fingerprint {
    /// Covers the converted parameters, so that a retry may send `7` in place of `"7"`.
    pub(super) request: String,
    /// Covers the values that the SQL receives, and so the claims that it uses.
    inputs: String,
    call: FirstCall,
}

impl Fingerprint {
    /// `params` are the request's [resolved](Mutation::resolve_params) parameters.
    pub(super) fn new(
        request: &MutationRequest,
        mutation: &Mutation,
        params: &Params,
        bound: &[Row],
        events: &Events<'_>,
    ) -> Self {
        let inputs = json!(key_parts(bound.iter().flatten()));
        // Defaults stay out and ignored parameters in, as in the digest of an earlier deployment.
        let converted = request.params.iter().map(|(name, sent)| {
            let value = params.get(name).unwrap_or(sent);
            (name.clone(), value.clone())
        });
        let body = auth::json::to_string(&converted.collect());
        let mut call = json!([request.name, body]);
        if shares_keys(&request.claims) {
            call = json!([call, inputs]);
        }
        let used_claims = mutation.claims();
        let is_action = mutation.action.is_some() || mutation.plan.inputs.role().is_some();
        let mut described: Vec<Json> = events
            .iter()
            .map(|(topic, name, _)| json!([topic.to_string(), name, params]))
            .collect();
        // Such events have no key, so a retry must not publish them again after a deployment has
        // given their channel a history.
        let mut channels = request.channels.iter();
        if !channels.any(|channels| needs_log(channels, events)) {
            described.push(json!("without a key"));
        }
        Self {
            request: digest(&call),
            inputs: digest(&inputs),
            call: FirstCall {
                sent: sent_digest(request),
                claims: claims_digest(&request.claims, &used_claims, is_action),
                used_claims,
                is_action,
                events: digest(&described.into()),
            },
        }
    }

    /// True if `request` is a retry of the one that `receipt` was stored for.
    pub(super) fn matches(&self, request: &MutationRequest, receipt: &Receipt) -> bool {
        receipt.digest == self.request || is_resent(request, receipt)
    }

    /// The key of the request's receipt: its former key if an earlier release has stored this
    /// request there, and otherwise its own.
    pub(super) async fn find_key(
        &self,
        request: &MutationRequest,
        database: &dyn Database,
    ) -> Result<Option<String>, Error> {
        let within_tenant = |key| within_tenant(key, &request.claims);
        if let Some(former) = request.former_key.as_deref().map(within_tenant)
            && let Some(receipt) = database.mutations()?.receipt(&former).await?
            && receipt.digest == self.request
            && Stored::parse(&receipt.response).is_none_or(|stored| stored.inputs.is_none())
        {
            return Ok(Some(former));
        }
        Ok(request.key.as_deref().map(within_tenant))
    }

    pub(super) fn encode(&self, response: &Mutated) -> String {
        let stored = Stored {
            written_at: Some(SystemTime::now()),
            inputs: Some(self.inputs.clone()),
            call: Some(self.call.clone()),
        };
        serde_json::to_string(&StoredResponse { stored, response })
            .expect("a response is plain data")
    }

    /// The time since the write with this `response` had the same events as its retry. It is the
    /// maximum if that is unknown, or if a deployment or other claims have changed the events.
    pub(super) fn age_of_events(&self, response: &str) -> Duration {
        let has_same_events = |stored: &Stored| {
            let call = stored.call.as_ref();
            call.is_none_or(|call| call.events == self.call.events)
        };
        let stored = Stored::parse(response).filter(has_same_events);
        let written_at = stored.and_then(|stored| stored.written_at);
        written_at.map_or(Duration::MAX, |time| time.elapsed().unwrap_or_default())
    }
}

/// The receipt of `request`, if an earlier deployment has accepted the parameters that are invalid
/// by now.
pub(super) async fn find_resent(
    request: &MutationRequest,
    database: &dyn Database,
) -> Result<Option<Receipt>, Error> {
    let Some(key) = &request.key else {
        return Ok(None);
    };
    let key = within_tenant(key, &request.claims);
    let receipt = database.mutations()?.receipt(&key).await?;
    Ok(receipt.filter(|receipt| is_resent(request, receipt)))
}

/// Fails if the write with the stored `response` had other claims than `request`. This caller may
/// then belong to a tenant that `auth.tenant_claim` does not reveal, whose write was never made.
pub(super) fn check_caller(
    request: &MutationRequest,
    fingerprint: Option<&Fingerprint>,
    response: &str,
) -> Result<(), Fault> {
    let is_for_caller = Stored::parse(response).is_some_and(|stored| match stored.call {
        Some(call) => call.has_claims(&request.claims),
        None => {
            let inputs = fingerprint.map(|fingerprint| &fingerprint.inputs);
            stored.inputs.is_none() || stored.inputs.as_ref() == inputs
        }
    });
    if is_for_caller {
        return Ok(());
    }
    let detail = "a call with other claims has used this key, so this one wrote nothing; if a \
        claim names the tenant, set `auth.tenant_claim` to it";
    Err(Fault::detailed(Code::IdempotencyKeyReused, detail))
}

fn is_resent(request: &MutationRequest, receipt: &Receipt) -> bool {
    let call = Stored::parse(&receipt.response).and_then(|stored| stored.call);
    call.is_some_and(|call| call.is_repeated_by(request))
}

/// Callers without `sub` share their keys, so the claims in use must tell them apart. Stored
/// receipts treat a numeric `sub` in the same way.
fn shares_keys(claims: &Claims) -> bool {
    claims.subject().is_none() && !claims.is_anonymous()
}

fn within_tenant(key: &str, claims: &Claims) -> String {
    format!("{key} {}", json!(claims.tenant_claim()))
}

fn sent_digest(request: &MutationRequest) -> String {
    digest(&json!([request.name, request.params]))
}

fn claims_digest(claims: &Claims, used: &BTreeSet<ClaimPath>, is_action: bool) -> String {
    let mut paths = used.clone();
    if is_action {
        paths.extend(lasting(claims).map(|name| vec![name.clone()]));
    }
    let values = paths
        .iter()
        .map(|path| json!([path, claims::lookup(claims, path)]));
    digest(&values.collect())
}

fn digest(value: &Json) -> String {
    ContentHash::of(value.to_string().as_bytes()).to_string()
}
