//! The form in which a response lists a row.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// A row and its key.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeyedRow {
    /// The values that identify the row.
    pub key: Vec<String>,
    /// The row is at least as new as this position.
    #[serde(default)]
    pub version: u64,
    /// The columns, or null for a deleted record.
    pub row: Option<Box<RawValue>>,
}
