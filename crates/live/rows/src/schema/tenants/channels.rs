//! Refuses the channels and the `publish` entries through which events reach another tenant.

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::Claims;
use auth::policy::Expression;
use serde_json::Map;
use sql::{TenantUse, Tenants, claim_sql};
use wire::ChannelScope;

use super::{Declaration, add_problem};
use crate::config::{ChannelSpec, Config};
use crate::schema::Schema;
use crate::schema::mutation::claims::parse_reference;

pub(super) fn refuse(
    schema: &mut Schema,
    config: &Config,
    tenants: &Tenants<'_>,
    declarations: &[(Declaration, Arc<TenantUse>)],
) {
    let mut refused = BTreeSet::new();
    for (channel, param) in tenant_params(config) {
        if let Some(message) = open_channel(schema, config, &channel, &param) {
            add_problem(schema, ("channels", channel.as_str(), "policy"), message);
            refused.insert(channel);
        }
    }
    // The channels that carry a tenant's events.
    let mut targets = BTreeSet::new();
    for (declaration, usage) in declarations {
        if let Declaration::Mutation(name) = declaration
            && tenants.exist()
        {
            let entries = config.mutations[name].publish.iter();
            for scope in entries.filter_map(|entry| entry.channel.parse::<ChannelScope>().ok()) {
                targets.extend(usage.separates_tenants().then(|| scope.name().to_owned()));
                if let Some(message) = open_topic(config, tenants, usage, &scope) {
                    schema.mutations.remove(name);
                    add_problem(schema, ("mutations", name, "publish"), message);
                }
            }
        }
    }
    for (name, spec) in &config.channels {
        let has_publishers = spec
            .publish
            .as_ref()
            .is_some_and(|text| text.trim() != "false");
        let has_tenants = tenants.exist() && (!spec.params.is_empty() || has_publishers)
            || targets.contains(name);
        // The records of a channel are judged like a query.
        let is_judged = refused.contains(name) || !spec.records.is_empty();
        let policy = spec.policy.as_ref().filter(|_| !is_judged);
        for (key, text) in [("policy", policy), ("publish", spec.publish.as_ref())] {
            if has_tenants
                && !spec.shared_by_tenants
                && text.is_some_and(|text| {
                    admits_every_user(config, text) || admits_role(config, text)
                })
            {
                let message = format!(
                    "it admits users of every tenant to every topic; {}. {}",
                    restriction(config, spec, key),
                    intent(name)
                );
                add_problem(schema, ("channels", name, key), message);
            }
        }
    }
}

/// How `key` of a channel can separate tenants. A second parameter for the tenant would let
/// `policy` and `publish` disagree about a topic.
fn restriction(config: &Config, spec: &ChannelSpec, key: &str) -> String {
    match &spec.policy {
        Some(policy) if !admits_every_user(config, policy) && !admits_role(config, policy) => {
            match spec
                .publish
                .as_ref()
                .filter(|publish| admits_role(config, publish))
            {
                Some(role) => format!("write `{key} = {:?}`", format!("({policy}) and ({role})")),
                None => format!("write `{key} = {policy:?}`"),
            }
        }
        _ => format!(
            "give the channel the parameter `tenant = \"string\"`, require `{0} == params.tenant`, \
             and add `tenant={{{0}}}` to its topic in each mutation's `publish`",
            claim_sql(config.tenant_claim())
        ),
    }
}

/// The refusal of a mutation's `scope`, if the caller can make it another tenant's topic.
fn open_topic(
    config: &Config,
    tenants: &Tenants<'_>,
    usage: &TenantUse,
    scope: &ChannelScope,
) -> Option<String> {
    let all = Vec::from_iter(scope.params().flat_map(|(_, value)| placeholders(value)));
    if config.channels.get(scope.name())?.shared_by_tenants
        || all.iter().any(|text| is_tenant(config, text))
    {
        return None;
    }
    let mut params = all.iter().filter(|text| parse_reference(text).is_none());
    let param = params.find(|name| !tenants.is_param_tied(usage, name))?;
    Some(format!(
        "a caller can publish to another tenant's topic, since nothing tests `{{{param}}}`; fill a \
         parameter of the channel with `{{{}}}`, or compare `:{param}` with a column of the \
         tenant's row. {}",
        claim_sql(config.tenant_claim()),
        intent(scope.name())
    ))
}

fn intent(channel: &str) -> String {
    format!(
        "Only if tenants share its topics, add `shared_by_tenants = true` to [channels.{channel}]"
    )
}

/// True if `policy` admits every signed-in user, with or without the guests.
pub(super) fn admits_every_user(config: &Config, policy: &str) -> bool {
    let user = ["sub", config.tenant_claim()].map(|name| (name.to_owned(), "a".into()));
    Expression::parse(policy).is_ok_and(|expression| {
        let claims = Claims::new(Map::from_iter(user), None);
        expression.params().next().is_none() && expression.allows(&claims, &Map::new())
    })
}

/// True if `policy` admits users to every topic for a claim such as a role.
pub(super) fn admits_role(config: &Config, policy: &str) -> bool {
    Expression::parse(policy).is_ok_and(|expression| expression.admits_role(config.tenant_claim()))
}

/// The texts in braces.
fn placeholders(value: &str) -> impl Iterator<Item = &str> {
    value.split(['{', '}']).skip(1).step_by(2)
}

fn is_tenant(config: &Config, placeholder: &str) -> bool {
    parse_reference(placeholder).is_some_and(|path| path == [config.tenant_claim()])
}

/// Each channel, with each of its parameters that a mutation fills with the tenant claim. It
/// includes a value that has the claim only as a part, whose own refusal must not hide this one.
fn tenant_params(config: &Config) -> BTreeSet<(String, String)> {
    let entries = config.mutations.values().flat_map(|spec| &spec.publish);
    let scopes = entries.filter_map(|entry| entry.channel.parse::<ChannelScope>().ok());
    let scopes = Vec::from_iter(scopes);
    let mut params = BTreeSet::new();
    for scope in &scopes {
        for (param, value) in scope.params() {
            if placeholders(value).any(|text| is_tenant(config, text)) {
                params.insert((scope.name().to_owned(), param.to_owned()));
            }
        }
    }
    params
}

/// The refusal of `channel`, if its policy ignores `param`, which names a tenant.
fn open_channel(schema: &Schema, config: &Config, channel: &str, param: &str) -> Option<String> {
    let spec = config.channels.get(channel)?;
    let policy = spec.policy.as_deref()?.trim();
    let uses_param = match Expression::parse(policy) {
        Ok(expression) => expression.params().any(|name| name == param),
        Err(_) => {
            let query = schema.queries.get(&format!("{channel}#policy"))?;
            query.plan.inputs.params().any(|used| used.name == param)
        }
    };
    let condition = format!("{} == params.{param}", claim_sql(config.tenant_claim()));
    let advised = match policy {
        "true" => condition,
        _ if policy.to_ascii_lowercase().contains(" or ") => format!("({policy}) and {condition}"),
        _ => format!("{policy} and {condition}"),
    };
    (!uses_param && !spec.shared_by_tenants).then(|| {
        format!(
            "a mutation publishes each tenant's events under `params.{param}`, but a subscriber \
             can name any tenant there; write `policy = {advised:?}`. {}",
            intent(channel)
        )
    })
}
