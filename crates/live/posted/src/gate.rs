//! A handle's gate: a small result for each user, in front of a result that they share.
//!
//! ```text
//! Ann's gate   select … from members where user_id = 1 ─┐
//!                                                       ├─ select status, count(*) from jobs …
//! Bob's gate   select … from members where user_id = 2 ─┘
//! ```
//!
//! It is planned like any posted statement, and its own handle is sealed inside the other.
//! [`rows::Permissions`] holds back each patch until the gate includes the same commits.

use std::sync::Arc;

use matcher::OutputGuard;
use quota::Account;
use rows::Core;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value as Json;
use source::{Code, Fault};

use crate::form::Filled;
use crate::handle::Grant;

/// A statement that must have a row. It is read like the one that it guards.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct GateRequest {
    /// One SELECT.
    pub(crate) sql: String,
    /// The values of its placeholders.
    #[serde(default)]
    pub(crate) params: Vec<Json>,
}

/// Returns the gate's result. Fails unless that has a row after every earlier commit.
pub(crate) async fn require(
    core: &Arc<Core>,
    filled: &Filled,
    grant: &Grant,
    caller: Account,
) -> Result<OutputGuard, Fault> {
    let output = core.current(filled.acquire(core, grant, caller)?).await?;
    match output.has_rows()? {
        (true, _) => Ok(output),
        // Backends tell this from a refused token by its text.
        (false, _) => Err(Fault::detailed(Code::NotPermitted, "the gate has no row")),
    }
}
