//! A call of a mutation, and its response.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::Claims;
use channels::ChannelSource;
use quota::Account;
use rows::KeyedRow;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use source::{Access, BoxFuture, Fault};
use sql::Params;

/// Posts a JSON body to the application, and returns its JSON response, if any.
pub trait Action:
    FnOnce(http::Uri, String) -> BoxFuture<Result<Option<Box<RawValue>>, Fault>>
{
}

impl<F: FnOnce(http::Uri, String) -> BoxFuture<Result<Option<Box<RawValue>>, Fault>>> Action for F {}

/// One call of a mutation.
#[derive(Debug)]
pub struct MutationRequest {
    /// The mutation.
    pub name: String,
    /// Its parameters.
    pub params: Params,
    /// The caller.
    pub claims: Arc<Claims>,
    /// Whose turns it takes.
    pub account: Account,
    /// The current grants.
    pub access: Access,
    /// The idempotency key, qualified by the caller's subject.
    pub key: Option<String>,
    /// The key as releases up to `448cdbb` qualified it, if that differs.
    pub former_key: Option<String>,
    /// Where its events are published.
    pub channels: Option<ChannelSource>,
}

/// The response to a mutation.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Mutated {
    /// A live query includes the write once it reaches this position. Null if the change stream
    /// is not running.
    pub cursor: Option<String>,
    /// The database's transaction ID. Null for an action that does not return one.
    pub txid: Option<u64>,
    /// The changed records, by entity.
    #[serde(default)]
    pub records: BTreeMap<String, Vec<KeyedRow>>,
    /// True if `records` is empty because the rows exceeded `limits.queries.result_bytes`. The
    /// write has committed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub records_omitted: bool,
    /// The JSON response of an action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<Box<RawValue>>,
    /// True if an earlier request with the same key made the write.
    #[serde(skip)]
    pub is_repeated: bool,
}
