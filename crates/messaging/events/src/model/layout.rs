//! Which shard an aggregate belongs to.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use source::{Code, Fault};

use super::fault;
use super::key::{routing_value, segments};
use super::scope::Scope;

/// The part of an aggregate's name that selects its shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Routing {
    /// All aggregates of an org share a shard.
    OrgId = 0,
    /// All aggregates of a type share a shard.
    AggregateTypeId = 1,
    /// Aggregates are spread by their id.
    #[default]
    AggregateId = 2,
}

impl FromStr for Routing {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match &*text.to_ascii_lowercase().replace('-', "_") {
            "org_id" | "org" => Ok(Self::OrgId),
            "aggregate_type_id" | "aggregate_type" | "type" => Ok(Self::AggregateTypeId),
            "aggregate_id" | "aggregate" | "id" => Ok(Self::AggregateId),
            _ => Err(()),
        }
    }
}

impl fmt::Display for Routing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(["org_id", "aggregate_type_id", "aggregate_id"][*self as usize])
    }
}

/// The number of shards and the routing rule. Fixed once the log has data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(crate) shards: usize,
    pub(crate) routing: Routing,
}

impl Layout {
    /// The shard of all `keys`.
    pub(crate) fn route_keys<'a>(
        self,
        keys: impl Iterator<Item = &'a str>,
    ) -> Result<usize, Fault> {
        self.route(keys.map(|key| segments(key)[self.routing as usize]))
    }

    /// The one shard that `scope` reads.
    pub(crate) fn route_scope(self, scope: &Scope) -> Result<usize, Fault> {
        match scope.shard {
            Some(shard) if shard < self.shards => Ok(shard),
            Some(shard) => {
                let detail = format!("no shard {shard}; the last is {}", self.shards - 1);
                Err(Fault::detailed(Code::BadScope, detail).member("num_shards", self.shards))
            }
            None => self.route(
                scope.names[self.routing as usize]
                    .iter()
                    .map(|name| &**name),
            ),
        }
    }

    fn route<'a>(self, names: impl Iterator<Item = &'a str>) -> Result<usize, Fault> {
        if self.shards == 1 {
            return Ok(0);
        }
        let mut shards = names.map(|name| (routing_value(name) % self.shards as u128) as usize);
        match shards.next() {
            Some(first) if shards.all(|shard| shard == first) => Ok(first),
            Some(_) => Err(fault::multiple_shards(self)),
            None => Err(fault::shard_required(self)),
        }
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "shards = {}, routing = \"{}\"",
            self.shards, self.routing
        )
    }
}
