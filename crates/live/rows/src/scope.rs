//! The scope `query:NAME?k=v`.

use std::collections::BTreeMap;
use std::fmt;

use auth::Claims;
use database::Row;
use matcher::Query;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use source::{Code, Fault};
use wire::is_channel_name;

use crate::fault;
use crate::schema::Schema;

const VALUE_BYTES_MAX: usize = 4 << 10;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// A query's name and parameters. It prints in canonical form.
#[derive(Clone, Debug)]
pub(crate) struct QueryScope {
    pub(crate) name: String,
    pub(crate) params: BTreeMap<String, String>,
}

impl QueryScope {
    pub(crate) fn new<S: AsRef<str>>(
        name: &str,
        pairs: impl IntoIterator<Item = (S, S)>,
    ) -> Result<Self, Fault> {
        let mut params = BTreeMap::new();
        for (param, value) in pairs {
            let (param, value) = (param.as_ref(), value.as_ref());
            let detail = match params.insert(param.to_owned(), value.to_owned()) {
                Some(_) => format!("`{param}` is repeated; pass a list as a JSON array"),
                None if value.len() > VALUE_BYTES_MAX => {
                    format!("`{param}` exceeds {VALUE_BYTES_MAX} bytes")
                }
                None => continue,
            };
            return Err(Fault::detailed(Code::BadParameter, detail));
        }
        is_channel_name(name)
            .then(|| Self {
                name: name.to_owned(),
                params,
            })
            .ok_or_else(malformed)
    }

    pub(crate) fn parse(scope: &str) -> Result<Self, Fault> {
        let text = scope.strip_prefix("query:").ok_or_else(malformed)?;
        let (name, query) = text.split_once('?').unwrap_or((text, ""));
        let decode = |text| percent_decode_str(text).decode_utf8().ok();
        let pairs = query.split_terminator('&').map(|pair| {
            let (param, value) = pair.split_once('=')?;
            decode(param).zip(decode(value))
        });
        Self::new(
            name,
            pairs.collect::<Option<Vec<_>>>().ok_or_else(malformed)?,
        )
    }

    /// The values of the query's inputs, unless its policy denies this caller every row.
    pub(crate) fn bind(&self, query: &Query, claims: &Claims) -> Result<Vec<Row>, Fault> {
        let inputs = &query.plan.inputs;
        let pairs = self.params.iter().map(|(name, text)| (&**name, &**text));
        let mut params = inputs.parse_url(pairs);
        inputs.check_names(&params).map_err(fault::unbound)?;
        inputs.normalize(&mut params).map_err(fault::unbound)?;
        if !query.plan.callers.admits(claims, Some(&params)) {
            return Err(Code::NotPermitted.into());
        }
        inputs.bind(claims, &params).map_err(fault::unbound)
    }
}

impl Schema {
    /// Fails if a caller with `claims` could not subscribe to the `query:` scope.
    pub fn check_scope(&self, scope: &str, claims: &Claims) -> Result<(), Fault> {
        let scope = QueryScope::parse(scope)?;
        let query = self.queries.get(&scope.name);
        let query = query.ok_or_else(|| fault::undeclared("queries", &scope.name))?;
        scope.bind(query, claims).map(drop)
    }
}

impl fmt::Display for QueryScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "query:{}", self.name)?;
        self.params
            .iter()
            .enumerate()
            .try_for_each(|(index, (param, value))| {
                let [param, value] = [param, value].map(|it| utf8_percent_encode(it, ESCAPED));
                write!(f, "{}{param}={value}", if index == 0 { '?' } else { '&' })
            })
    }
}

fn malformed() -> Fault {
    Fault::detailed(
        Code::BadScope,
        "expected `query:NAME?param=value`, with values percent-encoded",
    )
}
