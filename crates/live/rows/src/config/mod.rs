//! The declarations, as the configuration file has them.

mod recordings;
mod secret;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::{Span, SpanRelativeTo};
use matcher::KeySecret;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;
use sql::{Params, Values};

pub(crate) use self::recordings::split_route;
pub use self::recordings::{
    Mode, RecordingsConfig, RouteConfig, SESSION, UNKNOWN, VerifyAfter, matches_route, meaning,
};
pub use self::secret::Secret;

/// The policy of a query that admits everyone in development mode, and otherwise nobody.
pub const DEV_POLICY: &str = "development_mode";

/// Everything that is declared, by name.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Config {
    /// `[entities.NAME]`.
    pub entities: BTreeMap<String, EntitySpec>,
    /// `[queries.NAME]`.
    pub queries: BTreeMap<String, QuerySpec>,
    /// `[mutations.NAME]`.
    pub mutations: BTreeMap<String, MutationSpec>,
    /// Every channel.
    pub channels: BTreeMap<String, ChannelSpec>,
    /// Hides the primary keys that are not among a row's columns. By default, a generated one does.
    #[serde(skip)]
    pub key_secret: Option<KeySecret>,
    /// True if other nodes must send the same keys, so that a generated secret will not do.
    #[serde(skip)]
    pub is_clustered: bool,
    /// The form of arrays, timestamps and SQLite's computed values.
    #[serde(skip)]
    pub values: Values,
    /// The tables that posted statements can read. Without any, none is accepted.
    #[serde(skip)]
    pub live_tables: Vec<String>,
    /// True if a posted statement can come from a connection to another database.
    #[serde(skip)]
    pub accepts_other_databases: bool,
    /// The columns that posted statements can send, although they look secret.
    #[serde(skip)]
    pub live_allowed_columns: Vec<String>,
    /// The claim that fills each Postgres setting, as `claims.NAME`, or nothing to leave it unset.
    #[serde(skip)]
    pub settings: BTreeMap<String, String>,
    /// `auth.tenant_claim`, or nothing for its default.
    #[serde(skip)]
    pub tenant_claim: String,
    /// The policy of each action on the event log, unless tenants are meant to share that.
    #[serde(skip)]
    pub event_policies: BTreeMap<&'static str, String>,
    /// The secrets that open handles. The first seals new ones.
    #[serde(skip)]
    pub handle_secrets: Vec<Secret>,
    /// Stands in for `key_secret` and `handle_secrets`. A reload keeps it.
    #[serde(skip)]
    pub default_secret: Option<Secret>,
    /// `[recordings]`. Without it, none is accepted.
    #[serde(skip)]
    pub recordings: Option<Arc<RecordingsConfig>>,
}

impl Config {
    /// The claim that names a caller's tenant.
    pub(crate) fn tenant_claim(&self) -> &str {
        match &*self.tenant_claim {
            "" => "tenant",
            claim => claim,
        }
    }
}

/// Names the records of a table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub struct EntitySpec {
    /// The table. By default, the one with the entity's name.
    pub table: Option<String>,
    /// The columns that mutations return and channels carry. By default, all.
    pub columns: Option<Vec<String>>,
    /// True if browsers may store the records.
    #[serde(default)]
    pub persist: bool,
    /// Who can read which rows as a shape. Without it, the entity has no shapes.
    pub shape: Option<String>,
    /// True if its shapes and channels are meant to ignore the row policies of its table.
    #[serde(default)]
    pub bypass_row_security: bool,
    /// The tables in which its shapes and channels are meant to reach the rows of every tenant.
    #[serde(default, deserialize_with = "one_or_many")]
    pub unfiltered_tables: Option<Vec<String>>,
    /// The columns that its shapes and channels can send, although they look secret.
    #[serde(default)]
    pub allow_columns: Vec<String>,
}

/// A live query.
#[derive(Clone, Debug, Default, Hash, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub struct QuerySpec {
    /// What it is for, in generated types, OpenAPI and MCP.
    pub description: Option<String>,
    /// One SELECT.
    pub sql: String,
    /// Who can read which rows. Planning fails without it.
    pub policy: Option<String>,
    /// The result columns that identify a row.
    #[serde(default, deserialize_with = "one_or_many")]
    pub key: Option<Vec<String>>,
    /// The ceiling of `LIMIT :n`.
    pub max_limit: Option<usize>,
    /// How often a result is read without a write. It allows the clock in the SQL and the policy.
    #[serde(default, deserialize_with = "interval")]
    pub refresh: Option<Duration>,
    /// The Postgres role to read as, under row-level security. It makes `policy` optional.
    pub row_security: Option<String>,
    /// True if it is meant to ignore the row policies of its tables.
    #[serde(default)]
    pub bypass_row_security: bool,
    /// The columns that it can send, although they look secret.
    #[serde(default)]
    pub allow_columns: Vec<String>,
    /// The tables that its functions read.
    #[serde(default, deserialize_with = "one_or_many")]
    pub reads: Option<Vec<String>>,
    /// The Postgres settings that its functions read by names that Tidings cannot list.
    #[serde(default, deserialize_with = "one_or_many")]
    pub reads_settings: Option<Vec<String>>,
    /// The tables whose rows it is meant to read without the policy.
    #[serde(default, deserialize_with = "one_or_many")]
    pub unfiltered_tables: Option<Vec<String>>,
    /// The types of columns for which the database has none.
    pub types: Option<BTreeMap<String, String>>,
    /// True if it is usable only while the server is in development mode.
    #[serde(skip)]
    pub is_ad_hoc: bool,
}

/// A mutation, which has either `sql` or `action`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub struct MutationSpec {
    /// What it is for, in generated types, OpenAPI and MCP.
    pub description: Option<String>,
    /// The statements of one transaction.
    #[serde(default, deserialize_with = "one_or_many")]
    pub sql: Option<Vec<String>>,
    /// The URL to which the parameters are posted.
    pub action: Option<String>,
    /// The types of an action's parameters. Without it, the action accepts any.
    pub params: Option<BTreeMap<String, String>>,
    /// Who can run it. Planning fails without it, unless it has a role.
    pub policy: Option<String>,
    /// Events to publish after the commit.
    #[serde(default)]
    pub publish: Vec<PublishSpec>,
    /// Unless it is false, the transaction is rejected if one of its writes affects no row.
    pub require_rows: Option<bool>,
    /// The Postgres role to write as, under row-level security.
    pub row_security: Option<String>,
    /// See [`QuerySpec::reads_settings`].
    #[serde(default, deserialize_with = "one_or_many")]
    pub reads_settings: Option<Vec<String>>,
    /// The tables in which it is meant to reach the rows of every tenant.
    #[serde(default, deserialize_with = "one_or_many")]
    pub unfiltered_tables: Option<Vec<String>>,
    /// True if it is meant to ignore the row policies of its tables.
    #[serde(default)]
    pub bypass_row_security: bool,
    /// The columns that it can return, although they look secret.
    #[serde(default)]
    pub allow_columns: Vec<String>,
    /// The values of the parameters that a call omits.
    #[serde(default, deserialize_with = "defaults")]
    pub defaults: Params,
    /// The parameters that are accepted and dropped.
    #[serde(default, deserialize_with = "one_or_many")]
    pub ignored_params: Option<Vec<String>>,
}

/// An event whose data is the mutation's parameters.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub struct PublishSpec {
    /// A channel such as `board?team_id={team}`, where `{team}` is a parameter. `{claims.org}` is
    /// a claim.
    pub channel: String,
    /// An event that the channel declares.
    pub event: String,
}

/// What planning needs to know about a channel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct ChannelSpec {
    /// The names of its parameters.
    pub params: Vec<String>,
    /// Its events.
    pub events: Vec<String>,
    /// The entities that it carries. Each parameter is a column of each.
    pub records: Vec<String>,
    /// Who can subscribe, unless a backend decides that.
    #[serde(default)]
    pub policy: Option<String>,
    /// Who can publish, likewise.
    #[serde(default)]
    pub publish: Option<String>,
    /// True if the users of several tenants are meant to meet in one topic.
    #[serde(default)]
    pub shared_by_tenants: bool,
    /// Its policies that query the database, by label.
    #[serde(default)]
    pub policies: BTreeMap<String, String>,
}

/// Deserializes a `refresh` interval.
pub fn interval<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(from).ok();
    match text.as_deref().and_then(parse_interval) {
        Some(interval) => Ok(Some(interval)),
        None => Err(Error::custom(
            "expected a `refresh` interval of at least a second, such as \"30s\" or \"1m\"",
        )),
    }
}

/// Reads a duration of at least a second.
fn parse_interval(text: &str) -> Option<Duration> {
    let span: Span = text.trim().to_ascii_lowercase().parse().ok()?;
    let signed = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    let interval = Duration::try_from(signed).ok()?;
    (interval >= Duration::from_secs(1)).then_some(interval)
}

fn defaults<'de, D: Deserializer<'de>>(from: D) -> Result<Params, D::Error> {
    let defaults = Params::deserialize(from)?;
    for (name, value) in &defaults {
        if !is_json(value) {
            return Err(Error::custom(format!(
                "JSON has no such value as that of `{name}`; write it as a string"
            )));
        }
    }
    Ok(defaults)
}

/// False for TOML's dates, which arrive as a tagged object, and for `nan` and `inf`, as null.
fn is_json(value: &Json) -> bool {
    match value {
        Json::Null => false,
        Json::Array(items) => items.iter().all(is_json),
        Json::Object(members) => members
            .iter()
            .all(|(name, member)| !name.starts_with("$__toml") && is_json(member)),
        Json::Bool(_) | Json::Number(_) | Json::String(_) => true,
    }
}

/// Deserializes a string, or a list of strings.
pub fn one_or_many<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<String>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a string or a list of strings")]
    enum Strings {
        One(String),
        Many(Vec<String>),
    }
    Ok(Some(match Strings::deserialize(from)? {
        Strings::One(string) => vec![string],
        Strings::Many(strings) => strings,
    }))
}
