//! The part of a request that is planned once, for all handles and recordings that share it.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sql::{ForeignSession, ParamClass, Substitution};
use wire::ContentHash;

use crate::connection::SharedState;
use crate::packing::to_json;

/// Everything that determines a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statement {
    /// One SELECT.
    pub sql: String,
    /// The class of each parameter.
    pub params: Vec<ParamClass>,
    /// The columns that identify a row.
    pub key: Option<Vec<String>>,
    /// How often it is read without a write.
    pub refresh_ms: Option<u64>,
    /// The schemas to search before those of the connection.
    pub search_path: Vec<String>,
    /// The Postgres role to read as.
    pub role: Option<String>,
    /// Since format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection: Option<SharedState>,
    /// Not empty if it is a [form](sql::Form) with lists or former literals. Since format 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub substitutions: Vec<Substitution>,
    /// Set if it belongs to a recording, and so to no handle.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub recorded: Option<Recorded>,
}

/// What determines a recorded plan, besides what determines a posted one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Recorded {
    /// A statement of the application.
    Select {
        /// The settings of its connection.
        session: Arc<ForeignSession>,
        /// The indexes of the parameters that are [moving](sql::MovingBounds).
        moving: Vec<usize>,
        /// The patterns of the columns that are ignored only in its route.
        ignored: Vec<String>,
        /// See [`sql::Recorded::streamed`]. The names are qualified.
        streamed: Option<BTreeSet<String>>,
    },
    /// A table or a view, for all the statements that are followed by it.
    Relation {
        /// Its schema.
        schema: String,
        /// Its name.
        name: String,
        /// True if the stream cannot cover it, so that it is polled.
        is_unpublished: bool,
    },
}

impl Statement {
    /// The name of its query, which no declared one can have.
    pub fn name(&self) -> String {
        let kind = if self.recorded.is_some() {
            "recorded"
        } else {
            "live"
        };
        format!("{kind}:{}", &ContentHash::of(&to_json(self)).hex()[..32])
    }

    /// What counts towards `limits.queries.statements`. It is its name, but the same for a
    /// recorded statement on any connection, so that tenants with a schema each share it.
    pub(crate) fn quota_key(&self) -> String {
        let mut statement = self.clone();
        statement.connection.take_if(|_| self.recorded.is_some());
        statement.name()
    }

    /// The indexes of the parameters that are lists.
    pub(crate) fn lists(&self) -> impl Iterator<Item = usize> {
        (0..self.substitutions.len()).filter(|index| self.substitutions[*index].is_list())
    }
}
