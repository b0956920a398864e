//! The settings of the event log.

use std::collections::BTreeMap;

use auth::policy::Expression;
use events::{Action, Config, Limits, Policies, RetentionRule};

use super::ConfigError;

/// `[events]`, its policies and retention, and `[limits.events]`, as they were written.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventSettings {
    pub(super) shards: Option<u64>,
    pub(super) routing: Option<String>,
    /// By `Action`.
    pub(super) policies: [Option<String>; 4],
    pub(super) is_shared_by_tenants: bool,
    pub(super) limits: Limits,
    pub(super) retention: Vec<RetentionRule>,
}

impl EventSettings {
    /// The key and text of each policy.
    pub(crate) fn policies(&self) -> impl Iterator<Item = (String, Option<String>)> {
        let keys = Action::ALL.map(|action| format!("events.policy.{}", action.as_str()));
        keys.into_iter().zip(self.policies.clone())
    }

    /// The policies that must keep tenants apart, by their action.
    pub(super) fn tenant_policies(&self) -> BTreeMap<&'static str, String> {
        let policies = Action::ALL.into_iter().zip(self.policies.clone());
        let policies = policies.filter(|_| !self.is_shared_by_tenants);
        policies
            .filter_map(|(action, text)| Some((action.as_str(), text?)))
            .collect()
    }

    pub(crate) fn config(&self) -> Result<Config, ConfigError> {
        let mut policies = Policies::default();
        for (action, text) in Action::ALL.into_iter().zip(&self.policies) {
            let Some(text) = text else { continue };
            let key = format!("policy.{}", action.as_str());
            policies.set(
                action,
                policy(text).map_err(|message| ConfigError::Events { key, message })?,
            );
        }
        let routing = self.routing.as_ref().map(|text| {
            text.parse().map_err(|()| ConfigError::Events {
                key: "routing".into(),
                message: format!(
                    "expected org_id, aggregate_type_id or aggregate_id, not {text:?}"
                ),
            })
        });
        Ok(Config {
            shards: self.shards.map(|shards| shards as usize),
            routing: routing.transpose()?,
            policies,
            limits: self.limits.clone(),
            retention: self.retention.clone(),
            ..Config::default()
        })
    }
}

fn policy(text: &str) -> Result<Expression, String> {
    let (policy, known) = (
        Expression::parse(text).map_err(|it| it.to_string())?,
        Policies::PARAMS.concat(),
    );
    if let Some(name) = policy.params().find(|name| !known.contains(name)) {
        return Err(format!(
            "unknown `params.{name}`; the params are {}",
            known.join(", ")
        ));
    }
    Ok(policy)
}
