//! A planned mutation, and the parameters that it accepts.

pub mod claims;
mod topic;

use std::collections::BTreeSet;

use sql::{BindError, MutationPlan, Params, PlanError};

use self::claims::ClaimPath;
pub use self::topic::Publication;
use crate::config::{Config, MutationSpec};

/// A declared mutation.
#[derive(Debug)]
pub struct Mutation {
    /// Its SQL and its policy.
    pub plan: MutationPlan,
    pub(crate) description: Option<String>,
    /// The URL to which it posts, in place of running SQL.
    pub action: Option<http::Uri>,
    /// True for an action that does not declare its parameters.
    pub(crate) accepts_any_params: bool,
    pub(crate) defaults: Params,
    pub(crate) ignored_params: Vec<String>,
    /// Its events.
    pub publish: Vec<Publication>,
    /// `None` if the declaration does not say, which requires them.
    require_rows: Option<bool>,
}

impl Mutation {
    /// Combines the `plan` of its SQL and policy with the rest of `spec`. Fails with every error.
    pub(crate) fn new(
        spec: &MutationSpec,
        mut plan: MutationPlan,
        config: &Config,
    ) -> Result<Self, Vec<PlanError>> {
        let mut errors = Vec::new();
        let mut publish = Vec::new();
        for entry in &spec.publish {
            match Publication::parse(entry, config) {
                Ok(publication) => publish.push(publication),
                Err(message) => errors.push(PlanError::Malformed("publish", message)),
            }
        }
        for name in publish.iter().flat_map(Publication::params) {
            plan.inputs.require(name);
        }
        let action = spec.action.as_deref().map(action_url).transpose();
        let mutation = Self {
            plan,
            description: spec.description.clone(),
            action: action.clone().unwrap_or_default(),
            accepts_any_params: spec.action.is_some() && spec.params.is_none(),
            defaults: spec.defaults.clone(),
            ignored_params: spec.ignored_params.clone().unwrap_or_default(),
            publish,
            require_rows: spec.require_rows,
        };
        // An invalid entry of `publish` may be all that uses a parameter with a default.
        let has_all_params = errors.is_empty();
        errors.extend(action.err());
        errors.extend(mutation.check_require_rows().err());
        match mutation.check_ignored_params() {
            Ok(()) if has_all_params => errors.extend(mutation.check_defaults().err()),
            checked => errors.extend(checked.err()),
        }
        errors.is_empty().then_some(mutation).ok_or(errors)
    }

    fn check_require_rows(&self) -> Result<(), PlanError> {
        let has_write = self.plan.steps.iter().any(|step| step.is_write);
        if self.require_rows != Some(true) || has_write {
            return Ok(());
        }
        let message = if self.action.is_some() {
            "an action has no rows to count; remove this key, and respond with 409 to reject a call"
        } else {
            "only the rows of INSERT, UPDATE, DELETE and MERGE are counted; remove this key, and \
             raise an error in the function to reject a call"
        };
        Err(PlanError::Malformed("require_rows", message.to_owned()))
    }

    fn check_ignored_params(&self) -> Result<(), PlanError> {
        for name in &self.ignored_params {
            let conflict = if self.plan.inputs.params().any(|param| param.name == name) {
                "is still a parameter of the mutation"
            } else if self.defaults.contains_key(name) {
                "also has a value in `defaults`"
            } else {
                continue;
            };
            let message = format!("`{name}` {conflict}; remove it there, or from this list");
            return Err(PlanError::Malformed("ignored_params", message));
        }
        Ok(())
    }

    fn check_defaults(&self) -> Result<(), PlanError> {
        let message = |(BindError::Param(message) | BindError::Claim(message))| message;
        if !self.accepts_any_params {
            let checked = self.plan.inputs.check_names(&self.defaults);
            checked.map_err(|error| PlanError::Malformed("defaults", message(error)))?;
        }
        for (name, value) in &self.defaults {
            let checked = self.plan.check_param(name, value);
            checked.map_err(|error| PlanError::Invalid("defaults", message(error)))?;
        }
        Ok(())
    }

    /// The indexes of the statements that must affect a row.
    pub fn required_statements(&self) -> Vec<usize> {
        let steps = self.plan.steps.iter().enumerate();
        let required = steps.filter(|(_, step)| step.is_write && self.require_rows != Some(false));
        required.map(|(index, _)| index).collect()
    }

    /// The claims that its SQL, its policy and its topics read.
    pub fn claims(&self) -> BTreeSet<ClaimPath> {
        let of_topics = self.publish.iter().flat_map(Publication::claims);
        let of_topics = of_topics.map(|(_, path)| path);
        self.plan.claims().chain(of_topics).cloned().collect()
    }

    /// What the policy, the SQL, the action and the events receive for the parameters `sent`:
    /// without the ignored ones, with the defaults, and converted to their types.
    pub fn resolve_params(&self, sent: &Params) -> Result<Params, BindError> {
        let mut params = self.defaults.clone();
        params.extend(sent.clone());
        params.retain(|name, _| !self.ignored_params.contains(name));
        if !self.accepts_any_params {
            self.plan.inputs.check_names(&params)?;
        }
        self.plan.inputs.normalize(&mut params)?;
        Ok(params)
    }
}

fn action_url(text: &str) -> Result<http::Uri, PlanError> {
    let is_http = |url: &http::Uri| matches!(url.scheme_str(), Some("http" | "https"));
    let url = text.parse().ok().filter(is_http);
    url.ok_or_else(|| PlanError::malformed("expected an http:// or https:// URL").at("action"))
}
