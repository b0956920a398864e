//! Refuses the declarations that let one tenant reach the rows or the events of another.
//!
//! This runs after all are planned, because one declaration shows which tables of the others
//! belong to tenants.

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::policy::Expression;
use database::{Database, Error};
use sql::{TenantUse, Tenants, claim_sql};
use wire::ChannelScope;

use super::{Problem, Schema};
use crate::config::Config;
use crate::mutations::claims::parse_reference;

/// A declaration that reads or writes tables, by its name.
pub(super) enum Declaration {
    Mutation(String),
    Query(String),
    Records { channel: String, entity: String },
    Shape(String),
}

pub(super) async fn refuse(
    schema: &mut Schema,
    database: &dyn Database,
    config: &Config,
    declarations: &[(Declaration, Arc<TenantUse>)],
) -> Result<(), Error> {
    let catalog = schema.capture.catalog.clone();
    let uses = Vec::from_iter(declarations.iter().map(|(_, usage)| &**usage));
    let tenants = Tenants::find(database, &catalog, config.tenant_claim(), &uses).await?;
    for (declaration, usage) in declarations {
        if let Some(message) = tenants.refusal(usage) {
            disable(schema, declaration, message);
        }
    }
    for (channel, param) in tenant_params(config) {
        if let Some(message) = open_channel(schema, config, &channel, &param) {
            add_problem(schema, ("channels", channel.as_str(), "policy"), message);
        }
    }
    Ok(())
}

fn disable(schema: &mut Schema, declaration: &Declaration, mut message: String) {
    let place = match declaration {
        Declaration::Mutation(name) => {
            schema.mutations.remove(name);
            ("mutations", &**name, "sql")
        }
        Declaration::Query(name) => {
            schema.queries.remove(name);
            ("queries", &**name, "sql")
        }
        Declaration::Records { channel, entity } => {
            schema.queries.remove(&format!("{channel}/{entity}"));
            message += &format!(
                " to [entities.{entity}]. For the condition, make the column one of the channel's \
                 `params`, and compare that with the claim in its `policy`"
            );
            ("channels", &**channel, "records")
        }
        Declaration::Shape(name) => {
            schema.shapes.retain(|shape| shape.name != *name);
            ("entities", &**name, "shape")
        }
    };
    add_problem(schema, place, message);
}

fn add_problem(
    schema: &mut Schema,
    (section, name, key): (&'static str, &str, &'static str),
    message: String,
) {
    schema.problems.push(Problem {
        section,
        name: name.to_owned(),
        key,
        message,
        is_fatal: true,
    });
}

/// Each channel, with each of its parameters that a mutation fills with the tenant claim. It
/// includes a value that has the claim only as a part, whose own refusal must not hide this one.
fn tenant_params(config: &Config) -> BTreeSet<(String, String)> {
    let is_tenant =
        |text: &str| parse_reference(text).is_some_and(|path| path == [config.tenant_claim()]);
    let entries = config.mutations.values().flat_map(|spec| &spec.publish);
    let scopes = entries.filter_map(|entry| entry.channel.parse::<ChannelScope>().ok());
    let scopes = Vec::from_iter(scopes);
    let mut params = BTreeSet::new();
    for scope in &scopes {
        for (param, value) in scope.params() {
            if value.split(['{', '}']).skip(1).any(is_tenant) {
                params.insert((scope.name().to_owned(), param.to_owned()));
            }
        }
    }
    params
}

/// The refusal of `channel`, if its policy ignores `param`, which names a tenant.
fn open_channel(schema: &Schema, config: &Config, channel: &str, param: &str) -> Option<String> {
    let policy = config.channels.get(channel)?.policy.as_deref()?.trim();
    let uses_param = match Expression::parse(policy) {
        Ok(expression) => expression.params().any(|name| name == param),
        Err(_) => {
            let query = schema.queries.get(&format!("{channel}#policy"))?;
            query.plan.inputs.params().any(|used| used.name == param)
        }
    };
    let condition = format!("{} == params.{param}", claim_sql(config.tenant_claim()));
    let advised = match policy.to_ascii_lowercase().contains(" or ") {
        true => format!("({policy}) and {condition}"),
        false => format!("{policy} and {condition}"),
    };
    (!uses_param && policy != "true").then(|| {
        format!(
            "a mutation publishes each tenant's events under `params.{param}`, but a subscriber \
             can name any tenant there; write `policy = {advised:?}`"
        )
    })
}
