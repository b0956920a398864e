//! The keys of the event log.

use events::Action;
use events::limits::SHARDS_MAX;

use super::super::key::{Key, Kind, key};
use super::limits::MANY;

/// `[events]`, `[events.policy]` and `[limits.events]`.
pub(super) const KEYS: &[Key] = &[
    key(
        "events",
        "shards",
        Kind::OptionalCount(1, SHARDS_MAX as u64, |s| &mut s.events.shards),
        "Number of shards, fixed by the first append. If unset, that of the existing log, or 1.",
    ),
    key(
        "events",
        "routing",
        Kind::OptionalText(|s| &mut s.events.routing),
        "What selects a shard: `org_id`, `aggregate_type_id` or `aggregate_id`. Fixed by the first \
         append. If unset, that of the existing log, or `aggregate_id`.",
    ),
    key(
        "events.policy",
        "read",
        Kind::OptionalText(|s| &mut s.events.policies[Action::Read as usize]),
        "Policy for reading, listing and watching aggregates.",
    ),
    key(
        "events.policy",
        "append",
        Kind::OptionalText(|s| &mut s.events.policies[Action::Append as usize]),
        "Policy for appending.",
    ),
    key(
        "events.policy",
        "trim",
        Kind::OptionalText(|s| &mut s.events.policies[Action::Trim as usize]),
        "Policy for trimming.",
    ),
    key(
        "events.policy",
        "delete",
        Kind::OptionalText(|s| &mut s.events.policies[Action::Delete as usize]),
        "Policy for deleting.",
    ),
    key(
        "events.policy",
        "shared_by_tenants",
        Kind::Flag(|s| &mut s.events.is_shared_by_tenants),
        "Accept policies that admit every tenant's users to every aggregate.",
    ),
    key(
        "limits.events",
        "latency_max_ms",
        Kind::Millis(0, 60_000, |s| &mut s.events.limits.latency_max),
        "Longest latency that a watch may request; more gets `latency-too-high`.",
    ),
    key(
        "limits.events",
        "subscribers",
        Kind::Count(1, MANY, |s| &mut s.events.limits.subscribers),
        "Watches per shard, above which new ones get `too-many-subscribers`.",
    ),
];
