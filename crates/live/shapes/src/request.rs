//! The parameters of a request. No I/O.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value as Json;
use source::Fault;

use crate::clause::{self, Clause, Name, Params, SortKey};
use crate::invalid;
use crate::offset::Start;

/// A parsed request. Parameters that the protocol does not define are ignored.
#[derive(Debug)]
pub struct Request {
    /// True if the client waits for changes.
    pub is_live: bool,
    /// True if it receives them as server-sent events.
    pub is_sse: bool,
    /// Set if it asks for a subset, and not for the log.
    pub subset: Option<Subset>,
    pub(crate) table: String,
    pub(crate) filter: Option<Clause>,
    pub(crate) columns: Option<Vec<Name>>,
    pub(crate) queryable: Option<Vec<Name>>,
    pub(crate) has_old_values: bool,
    pub(crate) is_changes_only: bool,
    pub(crate) start: Start,
    pub(crate) handle: Option<String>,
    pub(crate) expired_handle: Option<String>,
}

/// Some of a shape's current rows.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Subset {
    /// A condition that narrows the shape's own.
    #[serde(rename = "where")]
    filter: Option<String>,
    /// The values of `$1`, `$2` and so on, by their number.
    params: Option<BTreeMap<String, Json>>,
    /// Sort keys, as after ORDER BY.
    order_by: Option<String>,
    /// The most rows to return.
    pub(crate) limit: Option<u64>,
    /// The number of rows to skip.
    pub(crate) offset: Option<u64>,
}

struct Pairs<'a>(&'a [(&'a str, &'a str)]);

impl Request {
    /// Parses the decoded query string.
    pub fn parse(pairs: &[(&str, &str)]) -> Result<Self, Fault> {
        let pairs = Pairs(pairs);
        let required = |name| pairs.one(name)?.ok_or_else(|| invalid(name, "required"));
        let start = Start::parse(required("offset")?)
            .ok_or_else(|| invalid("offset", "expected -1, now or the last `electric-offset`"))?;
        let handle = pairs.one("handle")?;
        if matches!(start, Start::At(_)) && handle.is_none() {
            return Err(invalid("handle", "required unless `offset` is -1 or now"));
        }
        let params = pairs.0.iter().filter_map(|(name, value)| {
            let number = name.strip_prefix("params[")?.strip_suffix(']')?;
            Some((number.to_owned(), Some((*value).to_owned())))
        });
        let params = params.collect();
        let is_live = pairs.choice("live", "false", "true")?;
        let is_sse = pairs.choice("live_sse", "false", "true")?
            || pairs.choice("experimental_live_sse", "false", "true")?;
        Ok(Self {
            is_live,
            is_sse: is_live && is_sse,
            subset: Subset::from_query(&pairs)?,
            table: required("table")?.to_owned(),
            filter: pairs.parsed("where", |it| Clause::parse(it, &params))?,
            columns: pairs.parsed("columns", clause::parse_names)?,
            queryable: pairs.parsed("queryable_columns", clause::parse_names)?,
            has_old_values: pairs.choice("replica", "default", "full")?,
            is_changes_only: pairs.choice("log", "full", "changes_only")?,
            start,
            handle: handle.map(String::from),
            expired_handle: pairs.one("expired_handle")?.map(String::from),
        })
    }

    /// True if the request continues from an offset that the client has received.
    pub(crate) const fn is_resumed(&self) -> bool {
        matches!(self.start, Start::At(_))
    }
}

impl Subset {
    fn from_query(pairs: &Pairs<'_>) -> Result<Option<Self>, Fault> {
        if !pairs.0.iter().any(|(name, _)| name.starts_with("subset__")) {
            return Ok(None);
        }
        let count = |it: &str| {
            it.parse()
                .map_err(|_| "expected a number of rows".to_owned())
        };
        let object = |it: &str| {
            auth::json::from_slice(it.as_bytes())
                .map_err(|_| r#"expected JSON such as {"1":"a"}"#.to_owned())
        };
        Ok(Some(Self {
            filter: pairs.one("subset__where")?.map(String::from),
            params: pairs.parsed("subset__params", object)?,
            order_by: pairs.one("subset__order_by")?.map(String::from),
            limit: pairs.parsed("subset__limit", count)?,
            offset: pairs.parsed("subset__offset", count)?,
        }))
    }

    /// Parses the condition and the order.
    pub(crate) fn clauses(&self) -> Result<(Option<Clause>, Vec<SortKey>), Fault> {
        let text = |(number, json): (&String, &Json)| match json {
            Json::Null => (number.clone(), None),
            Json::String(text) => (number.clone(), Some(text.clone())),
            other => (number.clone(), Some(auth::json::to_string(other))),
        };
        let params: Params = self.params.iter().flatten().map(text).collect();
        let [filter, order] =
            [&self.filter, &self.order_by].map(|it| it.as_deref().filter(|it| !it.is_empty()));
        let filter = filter.map(|it| Clause::parse(it, &params)).transpose();
        let order = order.map(|it| clause::parse_order(it, &params)).transpose();
        Ok((
            filter.map_err(|problem| invalid("subset__where", problem))?,
            order
                .map_err(|problem| invalid("subset__order_by", problem))?
                .unwrap_or_default(),
        ))
    }
}

impl<'a> Pairs<'a> {
    /// An empty value counts as absent.
    fn one(&self, name: &str) -> Result<Option<&'a str>, Fault> {
        let mut values = self.0.iter().filter(|it| it.0 == name).map(|it| it.1);
        match (values.next(), values.next()) {
            (_, Some(_)) => Err(invalid(name, "given more than once")),
            (value, None) => Ok(value.filter(|it| !it.is_empty())),
        }
    }

    fn parsed<T>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Fault> {
        let parsed = self.one(name)?.map(parse).transpose();
        parsed.map_err(|problem| invalid(name, problem))
    }

    /// True if the value is `other`.
    fn choice(&self, name: &str, default: &str, other: &str) -> Result<bool, Fault> {
        match self.one(name)?.unwrap_or(default) {
            value if value == default || value == other => Ok(value == other),
            _ => Err(invalid(name, format!("expected {default} or {other}"))),
        }
    }
}
