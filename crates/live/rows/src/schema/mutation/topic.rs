//! The topics of a mutation's events, which its parameters and the caller's claims fill.
//!
//! ```text
//! template   board?tenant={claims.org}&team={team}&view=all
//! claims     {"org": "acme"}
//! params     {"team": "7&tenant=globex"}
//! topic      board?team=7%26tenant%3Dglobex&tenant=acme&view=all
//! ```
//!
//! The template is split before it is filled, so a value cannot add or replace a parameter.

use auth::Claims;
use channels::Hub;
use serde_json::Value as Json;
use source::{Code, Fault};
use sql::Params;
use wire::ChannelScope;

use super::claims::{self, ClaimPath};
use crate::config::{Config, PublishSpec};

/// An entry of `publish`.
#[derive(Debug)]
pub struct Publication {
    /// The channel's name.
    pub channel: String,
    /// The event's name.
    pub event: String,
    /// The value of each of the channel's parameters.
    values: Vec<(String, Value)>,
}

#[derive(Debug, PartialEq)]
enum Value {
    Literal(String),
    Param(String),
    /// `name` is the text between the braces.
    Claim {
        name: String,
        path: ClaimPath,
    },
}

impl Publication {
    pub(crate) fn parse(
        PublishSpec { channel, event }: &PublishSpec,
        config: &Config,
    ) -> Result<Self, String> {
        let scope: ChannelScope = channel
            .parse()
            .map_err(|_| "write the channel as `board?team_id={team}`")?;
        let name = scope.name();
        let spec = config
            .channels
            .get(name)
            .ok_or_else(|| format!("declare [channels.{name}]"))?;
        let is_missing = |param: &&String| scope.param(param).is_none();
        if let Some(param) = spec.params.iter().find(is_missing) {
            let value = match param == config.tenant_claim() {
                true => sql::claim_sql(param),
                false => param.clone(),
            };
            return Err(format!(
                "give the channel's parameter, as in `{name}?{param}={{{value}}}`"
            ));
        }
        if !spec.events.contains(event) {
            return Err(format!("add \"{event}\" to `channels.{name}.events`"));
        }
        let values = scope
            .params()
            .map(|(param, text)| Ok((param.to_owned(), Value::parse(text)?)));
        Ok(Self {
            channel: name.to_owned(),
            event: event.clone(),
            values: values.collect::<Result<_, String>>()?,
        })
    }

    /// The mutation's parameters that it uses.
    pub(crate) fn params(&self) -> impl Iterator<Item = &str> {
        self.values.iter().filter_map(|(_, value)| match value {
            Value::Param(name) => Some(name.as_str()),
            Value::Literal(_) | Value::Claim { .. } => None,
        })
    }

    /// The claims that it uses, each with its spelling in the template.
    pub(crate) fn claims(&self) -> impl Iterator<Item = (&str, &ClaimPath)> {
        self.values.iter().filter_map(|(_, value)| match value {
            Value::Claim { name, path } => Some((name.as_str(), path)),
            Value::Literal(_) | Value::Param(_) => None,
        })
    }

    /// The topic for one call. Fails unless it is a topic of `hub`.
    pub fn topic(
        &self,
        claims: &Claims,
        params: &Params,
        hub: Option<&Hub>,
    ) -> Result<ChannelScope, Fault> {
        let mut filled = Vec::new();
        for (name, value) in &self.values {
            filled.push((name.as_str(), value.fill(claims, params)?));
        }
        let filled = filled.iter().map(|(name, text)| (*name, text.as_str()));
        let scope = ChannelScope::new(&self.channel, filled).ok();
        let is_declared = |scope: &ChannelScope| hub.is_some_and(|hub| hub.topic(scope).is_ok());
        scope.filter(is_declared).ok_or_else(|| self.invalid())
    }

    fn invalid(&self) -> Fault {
        let claims = self.claims().map(|(name, _)| name);
        let names = Vec::from_iter(self.params().chain(claims));
        let detail = format!(
            "`{}` is not valid for the channel `{}`",
            names.join("` or `"),
            self.channel
        );
        let has_only_claims = !names.is_empty() && self.params().next().is_none();
        if has_only_claims {
            Fault::detailed(Code::NotPermitted, detail)
        } else {
            Fault::detailed(Code::BadParameter, detail)
        }
    }
}

impl Value {
    fn parse(text: &str) -> Result<Self, String> {
        let name = text
            .strip_prefix('{')
            .and_then(|rest| rest.strip_suffix('}'));
        match name {
            Some(name) if let Some(path) = claims::parse_reference(name) => Ok(Self::Claim {
                name: name.to_owned(),
                path,
            }),
            _ if mentions_claim(text) => Err(not_one_claim(text)),
            // As a literal, `team-{id}` would send everyone's events to one topic.
            _ if name.unwrap_or(text).contains(['{', '}']) => Err(format!(
                "`{text}` is not one parameter; write the whole value as `{{NAME}}`, and give the \
                 channel a parameter for each other part"
            )),
            Some(name) => Ok(Self::Param(name.to_owned())),
            None => Ok(Self::Literal(text.to_owned())),
        }
    }

    fn fill(&self, claims: &Claims, params: &Params) -> Result<String, Fault> {
        match self {
            Self::Literal(text) => Ok(text.clone()),
            Self::Param(name) => Ok(claims::text(params.get(name).unwrap_or(&Json::Null))),
            // An action or a subscriber could take such a parameter for the verified claim.
            Self::Claim { name, .. } if params.contains_key(name) => {
                let detail = format!("`{name}` is the caller's claim; remove the parameter");
                Err(Fault::detailed(Code::BadParameter, detail))
            }
            Self::Claim { name, path } => claims::lookup(claims, path).ok_or_else(|| {
                let detail = format!("the caller lacks `{name}`, which `publish` needs");
                Fault::detailed(Code::NotPermitted, detail)
            }),
        }
    }
}

fn mentions_claim(text: &str) -> bool {
    text.split('{').skip(1).any(claims::is_reference)
}

fn not_one_claim(text: &str) -> String {
    format!(
        "`{text}` is not one claim; write the whole value as `{{claims.NAME}}` or \
         `{{claims['NAME']}}`, and give the channel a parameter for each other part"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_placeholder_is_the_whole_value_and_a_claim_is_never_a_parameter() {
        for (text, expected) in [
            ("{claims.org}", &["org"][..]),
            ("{ Claims.org-id }", &["org-id"]),
            ("{claims.app.org}", &["app", "org"]),
            ("{claims['https://a.b/c'].org}", &["https://a.b/c", "org"]),
            ("{claims.app[\"o.g\"]}", &["app", "o.g"]),
        ] {
            let Ok(Value::Claim { path, .. }) = Value::parse(text) else {
                panic!("{text} is not a claim");
            };
            assert_eq!(path, expected);
        }
        for text in [
            "{id}-{claims.org}",
            "{claims.org}-{id}",
            "{{claims.org}}",
            "{claims.}",
            "{claims[org]}",
            "{claims['org'}",
            "t-{claims.org}",
            "{claims.org",
            "t-{id}",
            "{team}-{id}",
        ] {
            assert!(Value::parse(text).is_err(), "{text}");
        }
        for name in ["claims", "claims_id"] {
            let parsed = Value::parse(&format!("{{{name}}}"));
            assert_eq!(parsed, Ok(Value::Param(name.to_owned())));
        }
    }
}
