//! The session in which a statement is planned and read.
//!
//! A policy or a function can read settings. Each of them becomes an input, so callers with other
//! values get other results. With `"app.tenant" = "claims.org"` in `database.settings`:
//!
//! ```text
//! the policy reads           its value
//! request.jwt.claims         all claims, as JSON
//! request.jwt.claim.plan     the claim `plan`
//! app.tenant                 that on the backend's connection, or else the claim `org`
//! app.region                 that on the backend's connection, or else the caller is refused
//! ```
//!
//! A missing value is an error, because many policies take NULL to mean "every tenant". It is
//! allowed for a claim's own setting, if the backend's connection lacks the setting too, and if a
//! function reads it in a way that [grants nothing](crate::unset). The caller then reads with NULL,
//! as on a new connection.

use std::collections::BTreeMap;

use auth::Claims;
use database::{
    Description, Error, Reads, Row, Session, SettingRead, SettingUse, Value, WithoutNull,
};
use serde_json::{Map, Value as Json};

use crate::error::PlanError;
use crate::input::{BindError, Inputs, Source};
use crate::planner::Planner;
use crate::text::Text;
use crate::unset::{self, Effect};

const CLAIMS_PREFIX: &str = "request.jwt.";
const CLAIM_PREFIX: &str = "request.jwt.claim.";

/// What is known of a setting that a declaration lists, because a function computes its name.
const LISTED: SettingRead = SettingRead {
    usage: SettingUse::Expression,
    is_only_compared: false,
    is_empty_like_null: false,
    is_unmatched_like_null: false,
};

/// The settings of an application's connection by name, with `None` for one that is not set.
pub type Settings = BTreeMap<String, Option<String>>;

/// The settings that a statement and its row policies read.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsedSettings {
    named: Vec<Setting>,
    /// True if a function computes the name of one.
    may_read_any: bool,
}

/// A setting that a statement reads.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Setting {
    pub(crate) name: String,
    fallback: Fallback,
    /// True if NULL can grant rows, other than through a plain comparison.
    can_null_grant: bool,
    /// `None` if `''` is as good as NULL, so that any connection will do.
    without_null: Option<WithoutNull>,
}

/// What applies if the application's connection has no value.
#[derive(Clone, Debug, PartialEq)]
enum Fallback {
    /// The claim at this path, which the caller must have.
    Claim(String),
    /// The claim of this name, or else NULL.
    OptionalClaim(String),
    Null,
    /// NULL, for a caller who has the claim `sub`.
    NullForUsers,
    Refuse,
}

impl Setting {
    /// Returns text, or null to leave the setting as it is.
    pub(crate) fn value(&self, claims: &Claims, settings: &Settings) -> Result<Json, BindError> {
        let name = &self.name;
        let stated = settings.get(name);
        if let Some(Some(value)) = stated
            && !value.is_empty()
        {
            return Ok(value.as_str().into());
        }
        match &self.fallback {
            Fallback::Claim(path) | Fallback::OptionalClaim(path)
                if let Some(value) = claim(claims.members(), path) =>
            {
                Ok(value.into())
            }
            _ if let Some(Some(empty)) = stated => Ok(empty.as_str().into()),
            Fallback::OptionalClaim(_) | Fallback::Null => Ok(Json::Null),
            Fallback::NullForUsers if claim(claims.members(), "sub").is_some() => Ok(Json::Null),
            _ if stated.is_some() && self.can_null_grant => Err(BindError::Param(format!(
                "the connection has not set `{name}`, and Tidings cannot rule out that NULL grants \
                 rows; set it, or write nullif(current_setting('{name}', true), '')"
            ))),
            _ if stated.is_some() => Ok(Json::Null),
            Fallback::Claim(path) => Err(BindError::Claim(format!(
                "`claims.{path}` is required, because it fills the setting `{name}`"
            ))),
            Fallback::NullForUsers => Err(BindError::Claim(format!(
                "`claims.sub` is required, because it takes the place of the setting `{name}`"
            ))),
            Fallback::Refuse => Err(BindError::Param(unfilled(name))),
        }
    }
}

impl Inputs {
    /// The names of the settings that the statement reads.
    pub fn settings(&self) -> impl Iterator<Item = &str> {
        self.all.iter().filter_map(|input| match &input.source {
            Source::Setting(setting) => Some(setting.name.as_str()),
            _ => None,
        })
    }

    /// True if callers read with a role or settings of their own, and so cannot share rows.
    pub fn has_caller_session(&self) -> bool {
        self.role().is_some() || self.settings().next().is_some()
    }

    /// The session in which the database must read, unless it is our own.
    pub fn session(&self, bound: &[Row]) -> Option<Session> {
        let mut session = self.shared_session.clone();
        for (input, values) in self.all.iter().zip(bound) {
            match (&input.source, &values[..]) {
                (Source::Identity(role), [Value::Text(claims)]) => {
                    session.role = Some(role.clone());
                    session.caller_settings = claim_settings(role, claims);
                }
                (Source::Identity(_), _) => unreachable!("claims are bound as text"),
                (Source::Setting(setting), [Value::Text(value)]) => {
                    let settings = &mut session.caller_settings;
                    settings.insert(setting.name.clone(), value.to_string());
                }
                (Source::Setting(setting), _)
                    if let Some(without_null) = setting.without_null
                        && !session.caller_settings.contains_key(&setting.name) =>
                {
                    let settings = &mut session.unset_settings;
                    settings.insert(setting.name.clone(), without_null);
                }
                _ => {}
            }
        }
        (!session.is_empty()).then_some(session)
    }
}

impl Planner<'_> {
    /// The session that all callers share, with `role`.
    pub(crate) fn session_as(&self, role: Option<&str>) -> Session {
        Session {
            role: role.map(str::to_owned),
            ..self.inputs.shared_session.clone()
        }
    }

    pub(crate) async fn describe(&self, sql: &str) -> Result<Description, Error> {
        let session = &self.inputs.shared_session;
        match self.database.describe_in(session, sql).await {
            Err(Error::Parameter { message, .. }) => Err(Error::Sql(message)),
            described => described,
        }
    }

    /// Adds an input for each of `settings`.
    pub(crate) fn bind_settings(&mut self, settings: &UsedSettings) {
        self.inputs.shared_session.may_read_any_setting |= settings.may_read_any;
        for setting in &settings.named {
            let index = self.inputs.add(Source::Setting(setting.clone()));
            self.inputs.all[index].is_bound = true;
        }
    }

    /// Adds an input for each configured setting that has none, since a trigger or a column's
    /// default can read any. Unless they `are_required`, a caller need not have their claims.
    pub(crate) fn bind_other_settings(&mut self, are_required: bool) {
        let mut others = UsedSettings::default();
        for (name, source) in self.options.settings.into_iter().flatten() {
            let name = name.to_ascii_lowercase();
            if let Some(path) = source.strip_prefix("claims.")
                && self.inputs.settings().all(|bound| bound != name)
            {
                others.named.push(Setting {
                    name,
                    fallback: match are_required {
                        true => Fallback::Claim(path.to_owned()),
                        false => Fallback::OptionalClaim(path.to_owned()),
                    },
                    can_null_grant: true,
                    without_null: Some(WithoutNull::Empty),
                });
            }
        }
        self.bind_settings(&others);
    }

    /// True if the setting `name` has the caller's tenant.
    pub(crate) fn is_tenant_setting(&self, name: &str) -> bool {
        let Some(claim) = self.options.tenant_claim else {
            return false;
        };
        let mut configured = self.options.settings.into_iter().flatten();
        match configured.find(|(key, _)| key.eq_ignore_ascii_case(name)) {
            Some((_, source)) => source.strip_prefix("claims.") == Some(claim),
            None => name.strip_prefix(CLAIM_PREFIX) == Some(claim),
        }
    }

    /// Decides where the value of each setting comes from, and what applies without one.
    pub(crate) fn review_settings(
        &mut self,
        text: &Text,
        statement: &Reads,
        policies: &Reads,
    ) -> Result<UsedSettings, PlanError> {
        let mut both = Reads {
            settings: policies.settings.clone(),
            ..Reads::default()
        };
        for (name, &read) in &statement.settings {
            // Its rows could disclose a secret that the database keeps in a setting.
            if read.usage == SettingUse::Expression && !is_filled_by_claims(name) {
                return Err(format!(
                    "only a row policy can read the setting `{name}`; pass the value as a parameter"
                )
                .into());
            }
            both.add_setting(name.clone(), read);
        }
        let readers = &statement.computed_setting_readers | &policies.computed_setting_readers;
        if let Some(function) = readers.first()
            && self.options.reads_settings.is_none()
        {
            let message = self.cannot_list_settings(function);
            self.refusals.push(PlanError::malformed(message));
        }
        let listed = self.options.reads_settings.unwrap_or_default().iter();
        let listed = Vec::from_iter(listed.map(|name| name.to_ascii_lowercase()));
        for name in &listed {
            both.add_setting(name.clone(), LISTED);
        }
        let settings = both.settings;
        let mut named = Vec::new();
        // A function can append the name of any claim to the prefix.
        let any_claim = settings.get(CLAIM_PREFIX);
        let may_read_any =
            !readers.is_empty() || any_claim.is_some_and(|read| !read.is_empty_like_null);
        for (name, read) in settings {
            // Only the policies of reads are evaluated with NULL.
            let effect = if listed.contains(&name) || !self.is_query {
                Effect::CanGrant
            } else {
                unset::effect(&name, text, &statement.code)
            };
            named.extend(self.setting(name, read, effect)?);
        }
        Ok(UsedSettings {
            named,
            may_read_any,
        })
    }

    fn cannot_list_settings(&self, function: &str) -> String {
        let is_query = self.options.posted.is_none() && !self.options.lacks_refresh_key;
        let line = if is_query {
            ", or list them, as in `reads_settings = [\"app.tenant\"]`, and fill each in \
             `database.settings`, as in `settings = { \"app.tenant\" = \"claims.tenant\" }`"
        } else {
            ""
        };
        format!(
            "Tidings cannot list the settings that `{function}()` reads, and so cannot refuse a \
             caller who lacks one; write each name as one literal, in SQL or PL/pgSQL{line}"
        )
    }

    /// Returns `None` for a setting that needs no input, because the claims are one.
    fn setting(
        &mut self,
        name: String,
        read: SettingRead,
        effect: Effect,
    ) -> Result<Option<Setting>, PlanError> {
        let mut configured = self.options.settings.into_iter().flatten();
        let fallback = match configured.find(|(key, _)| key.eq_ignore_ascii_case(&name)) {
            Some((_, source)) => match source.strip_prefix("claims.") {
                Some(path) => Fallback::Claim(path.to_owned()),
                None => Fallback::Null,
            },
            None if is_filled_by_claims(&name) && self.options.role.is_some() => {
                let claim = name.strip_prefix(CLAIM_PREFIX);
                match claim.filter(|claim| !is_always_set(claim)) {
                    Some(claim) if !read.is_only_compared || !read.is_empty_like_null => {
                        self.claim_fallback(claim, effect)
                    }
                    _ if self.options.posted.is_some() => Fallback::Null,
                    _ => return Ok(None),
                }
            }
            None => self.fallback(&name, read.usage, effect)?,
        };
        // A connection that has not set it passes such a test too.
        let is_test = read.usage == SettingUse::Test && fallback == Fallback::Refuse;
        let can_null_grant = !read.is_only_compared && !is_test && effect != Effect::Harmless;
        let without_null = if read.is_empty_like_null {
            None
        } else if read.is_unmatched_like_null {
            Some(WithoutNull::Unmatched)
        } else {
            Some(WithoutNull::Fail)
        };
        Ok(Some(Setting {
            name,
            fallback,
            can_null_grant,
            without_null,
        }))
    }

    /// Decides about callers who lack `claim`. A refusal gets a warning, because it would otherwise
    /// show only when such a caller arrives.
    fn claim_fallback(&mut self, claim: &str, effect: Effect) -> Fallback {
        if effect == Effect::Harmless {
            return Fallback::OptionalClaim(claim.to_owned());
        }
        self.warnings.insert(format!(
            "callers without `claims.{claim}` are refused, because Tidings cannot rule out that \
             NULL grants them rows; to admit them, write \
             nullif(current_setting('{CLAIM_PREFIX}{claim}', true), '')"
        ));
        Fallback::Claim(claim.to_owned())
    }

    /// Decides about a setting that neither a claim nor the configuration fills.
    fn fallback(
        &mut self,
        name: &str,
        usage: SettingUse,
        effect: Effect,
    ) -> Result<Fallback, PlanError> {
        // A policy's own text shows that it needs the value, unless it only tries a claim's name.
        let is_required = usage == SettingUse::Expression && !name.starts_with(CLAIMS_PREFIX);
        let fallback = match (usage, effect) {
            (SettingUse::Optional, _) => Fallback::Null,
            (_, Effect::Harmless) if !is_required => Fallback::Null,
            (_, Effect::NeedsSubject) if !is_required && self.options.role.is_some() => {
                Fallback::NullForUsers
            }
            _ if self.options.posted.is_some() => return Ok(Fallback::Refuse),
            _ if self.options.settings.is_none() => {
                return Err(PlanError::malformed(format!(
                    "a function reads the setting `{name}`, which only a query can fill, and \
                     Tidings cannot rule out that this grants rows; use a claim in its place"
                )));
            }
            _ => {
                let risk = "Tidings cannot rule out that this grants rows";
                self.refusals.push(match is_required {
                    true => unfilled(name).into(),
                    false => PlanError::malformed(format!("{}. {risk}", unfilled(name))),
                });
                return Ok(Fallback::Refuse);
            }
        };
        self.warnings.insert(unfilled(name));
        Ok(fallback)
    }
}

fn unfilled(name: &str) -> String {
    format!(
        "a policy or a function reads the setting `{name}`, which has no value for the caller; in \
         `database.settings`, write \"{name}\" = \"claims.NAME\", or \"{name}\" = \"\" to leave it \
         unset, and restart the server"
    )
}

/// True for the names that [`claim_settings`] can return.
fn is_filled_by_claims(name: &str) -> bool {
    let single = name.strip_prefix(CLAIM_PREFIX);
    single.is_some_and(|claim| !claim.contains('.'))
        || matches!(name.strip_prefix(CLAIMS_PREFIX), Some("claims" | "claim"))
}

/// The name is empty where a function appends it to the prefix.
fn is_always_set(claim: &str) -> bool {
    ["", "email", "role", "sub"].contains(&claim)
}

/// The settings in which PostgREST passes claims, in its current and in its older form.
fn claim_settings(role: &str, json: &str) -> BTreeMap<String, String> {
    let defaults = [("sub", ""), ("email", ""), ("role", role)];
    let defaults =
        defaults.map(|(name, value)| (format!("{CLAIM_PREFIX}{name}"), value.to_owned()));
    let mut settings = BTreeMap::from(defaults);
    settings.extend(
        ["claims", "claim"].map(|name| (format!("{CLAIMS_PREFIX}{name}"), json.to_owned())),
    );
    let claims: Map<String, Json> = auth::json::from_slice(json.as_bytes()).unwrap_or_default();
    let mut members = Vec::from_iter(claims.iter().filter(|(name, _)| is_identifier(name)));
    // Settings ignore case, and `Sub` must not replace `sub`.
    members.sort_by_key(|(name, _)| !name.contains(|letter: char| letter.is_ascii_uppercase()));
    settings.extend(members.into_iter().filter_map(|(name, value)| {
        let name = format!("{CLAIM_PREFIX}{}", name.to_ascii_lowercase());
        Some((name, setting_text(value)?))
    }));
    settings
}

/// Postgres refuses to set any other name.
fn is_identifier(name: &str) -> bool {
    let is_letter = |letter: char| letter.is_ascii_alphabetic() || letter == '_';
    name.starts_with(is_letter)
        && name
            .chars()
            .all(|next| is_letter(next) || next.is_ascii_digit())
}

/// The claim of this name, or else the member at this path. Policies take empty text for none.
fn claim(claims: &Map<String, Json>, path: &str) -> Option<String> {
    let nested = || {
        let mut names = path.split('.');
        let root = claims.get(names.next()?)?;
        names.try_fold(root, |json, name| json.get(name))
    };
    let in_other_case = || {
        let found = claims
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(path));
        found.map(|(_, value)| value)
    };
    setting_text(claims.get(path).or_else(nested).or_else(in_other_case)?)
        .filter(|text| !text.is_empty())
}

fn setting_text(value: &Json) -> Option<String> {
    match value {
        Json::Null => None,
        Json::String(text) => Some(text.clone()),
        other => Some(auth::json::to_string(other)),
    }
}
