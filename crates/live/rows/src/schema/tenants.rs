//! Refuses the declarations that let one tenant reach the rows or the events of another.
//!
//! This runs after all are planned, because one declaration shows which tables of the others
//! belong to tenants.

mod channels;

use std::sync::Arc;

use database::{Database, Error};
use sql::{TenantUse, Tenants, claim_sql};

use super::{Problem, Schema};
use crate::config::Config;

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
    channels::refuse(schema, config, &tenants, declarations);
    if tenants.exist() {
        refuse_open_event_log(schema, config);
    }
    Ok(())
}

fn refuse_open_event_log(schema: &mut Schema, config: &Config) {
    for (action, policy) in &config.event_policies {
        if channels::admits_every_user(config, policy) || channels::admits_role(config, policy) {
            let message = format!(
                "it admits users of every tenant to every aggregate; also require `{} == \
                 params.org`. Only if tenants share the event log, add `shared_by_tenants = true` \
                 to [events.policy]",
                claim_sql(config.tenant_claim())
            );
            add_problem(schema, ("events", "policy", action), message);
        }
    }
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
