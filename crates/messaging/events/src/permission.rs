//! Who may read, append, trim and delete.
//!
//! A request is authorised as a whole or not at all. A projection that silently lacked the
//! aggregates that its token cannot read would be wrong, so nothing is filtered out.

use auth::policy::Expression;
use serde_json::{Map, Value};
use source::{Access, Code, Fault, Principal};

use crate::model::{Command, Effect, Scope, segments};

/// What a caller wants to do with aggregates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Read, list, watch, or use as a guard.
    Read,
    /// Append batches.
    Append,
    /// Raise the floor.
    Trim,
    /// Delete.
    Delete,
}

/// The policy of each action. Without one, only capability tokens are authorised.
#[derive(Clone, Debug, Default)]
pub struct Policies([Option<Expression>; 4]);

impl Action {
    /// Every action.
    pub const ALL: [Self; 4] = [Self::Read, Self::Append, Self::Trim, Self::Delete];

    /// The name of its key in `[events.policy]`.
    pub const fn as_str(self) -> &'static str {
        ["read", "append", "trim", "delete"][self as usize]
    }

    /// The first segment of the path that a capability token must cover.
    const fn token_root(self) -> &'static str {
        [".events", ".events", ".events-trim", ".events-delete"][self as usize]
    }
}

impl Policies {
    /// The names that a policy can read from `params`.
    pub const PARAMS: [[&str; 2]; 3] = [
        ["org", "org_number"],
        ["type", "type_number"],
        ["id", "id_number"],
    ];

    /// Authorises `action` for callers that satisfy `policy`.
    pub fn set(&mut self, action: Action, policy: Expression) {
        self.0[action as usize] = Some(policy);
    }

    /// Checks that `principal` may read everything that `scope` can match.
    pub fn check_scope(
        &self,
        scope: &Scope,
        principal: &Principal,
        access: &Access,
    ) -> Result<(), Fault> {
        let mut patterns = scope.patterns();
        patterns.try_for_each(|names| self.check(Action::Read, names, principal, access))
    }

    /// Checks that `principal` may execute `command`.
    pub fn check_command(
        &self,
        command: &Command,
        principal: &Principal,
        access: &Access,
    ) -> Result<(), Fault> {
        command.writes.iter().try_for_each(|write| {
            let action = match write.effect {
                Effect::Guard => Action::Read,
                Effect::Append(_) => Action::Append,
                Effect::Trim { .. } => Action::Trim,
                Effect::Delete { .. } | Effect::Expire(_) => Action::Delete,
            };
            let names = segments(write.key.as_str()).map(Some);
            self.check(action, names, principal, access)
        })
    }

    /// Checks `action` on an org, type and id, where `None` stands for all of them.
    pub fn check(
        &self,
        action: Action,
        names: [Option<&str>; 3],
        principal: &Principal,
        access: &Access,
    ) -> Result<(), Fault> {
        if access.grants.is_dev() {
            return Ok(());
        }
        if principal
            .credential()
            .is_some_and(|it| !it.is_valid(access))
        {
            return Err(Code::Unauthorized.into());
        }
        let path = [Some(action.token_root()), names[0], names[1], names[2]];
        let is_granted = access
            .grants
            .allowed(&principal.caller, access.now)
            .is_some_and(|token| {
                let patterns = if action == Action::Read {
                    token.read
                } else {
                    token.publish
                };
                token.console && action == Action::Read
                    || patterns.iter().any(|pattern| pattern.covers(&path))
            });
        let allows = |policy: &Expression| policy.allows_all(&principal.claims, &params(names));
        if is_granted || self.0[action as usize].as_ref().is_some_and(allows) {
            return Ok(());
        }
        let flag = if action == Action::Read {
            "--read"
        } else {
            "--publish"
        };
        let (path, key) = (
            path.map(|name| name.unwrap_or("*")).join("/"),
            action.as_str(),
        );
        let detail = format!(
            "this needs a token with `{flag} '/{path}'`, or \
             claims that satisfy `events.policy.{key}`"
        );
        Err(match principal.credential() {
            Some(_) => Fault::detailed(Code::NotPermitted, detail),
            None => Fault::detailed(Code::Unauthorized, detail),
        })
    }
}

fn params(names: [Option<&str>; 3]) -> Map<String, Value> {
    let mut params = Map::new();
    for ([as_string, as_number], name) in Policies::PARAMS.into_iter().zip(names) {
        let Some(name) = name else { continue };
        params.insert(as_string.into(), name.into());
        // Left unknown rather than null, which would equal a missing claim.
        if let Some(number) = name.parse::<u64>().ok().filter(|it| it.to_string() == name) {
            params.insert(as_number.into(), number.into());
        }
    }
    params
}
