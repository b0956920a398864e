//! The application's connection, as a backend describes it.
//!
//! A statement must mean what it means there, so each part is either reproduced or compared:
//!
//! | part | what happens |
//! |---|---|
//! | `id` | Another database is refused |
//! | `search_path`, and settings such as `lc_time` | Planning and reads adopt them |
//! | `role` | Its privileges are checked. If row policies apply to it, reads assume it |
//! | settings that policies and functions read | Reads adopt them, and they distinguish results |
//! | SQLite's local time | Another one is refused, if the statement uses it |
//! | settings such as `DateStyle` | Another value is refused, if it can affect the statement |
//! | `temporary_tables` | One with the name of a table of the statement is refused |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{
    COMPARED_SETTINGS, Catalog, Dialect, LOCAL_TIME_SETTING, MYSQL_SETTINGS, SHARED_SETTINGS,
    Session,
};
use matcher::Query;
use rows::Core;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use source::{Code, Fault};
use sql::{SQLITE_TIME_FUNCTIONS, Settings};

use crate::compared_settings::find_conflict;

const CLAIMS_SETTING: &str = "request.jwt.claims";
const DATE_STYLE: &str = "datestyle";

/// The state of the connection on which the application would have run the statement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[schemars(rename = "LiveConnection")]
pub(super) struct Connection {
    /// Identifies the database. A statement for another one is refused.
    id: Option<String>,
    /// Postgres: `current_user`. With it, `settings` must have all that Tidings asks for.
    pub(super) role: Option<String>,
    /// Postgres: `current_schemas(false)`.
    search_path: Option<Vec<String>>,
    /// Settings by their lower-case names, with null for one that is not set.
    #[serde(default)]
    settings: BTreeMap<String, Option<String>>,
    /// The names of its temporary tables and views.
    #[serde(default)]
    temporary_tables: Vec<String>,
}

/// What a plan depends on of the application's connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedState {
    /// Its `current_user`.
    pub role: Option<String>,
    /// Its schemas, or none for ours.
    pub search_path: Vec<String>,
    /// Those that differ from ours. On MySQL, all that a read adopts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
}

impl Connection {
    /// Decides about a request without a connection. On Postgres, the application's role, search
    /// path and settings can select other rows than ours.
    pub(super) fn check_omitted(dialect: Dialect) -> Result<(), Fault> {
        match dialect {
            Dialect::Mysql | Dialect::Sqlite => Ok(()),
            Dialect::Postgres => Err(refusal(
                "`connection` is required on Postgres; send the `role`, `search_path` and \
                 `settings` of the application's connection, as docs/protocol/live.md describes, \
                 or `\"connection\": {}` to read with the role, search path and settings of Tidings"
                    .to_owned(),
            )),
        }
    }

    /// Returns the catalog of our database, if the connection leads to it.
    pub(super) async fn catalog(&self, core: &Arc<Core>) -> Result<Arc<Catalog>, Fault> {
        let current = || Ok::<_, Fault>(core.stream()?.schema.capture.catalog.clone());
        let is_checked = !core.config().accepts_other_databases;
        let is_same = |catalog: &Arc<Catalog>| !is_checked || self.leads_to(catalog);
        if let Some(catalog) = current().ok().filter(is_same) {
            return Ok(catalog);
        }
        // The stream may not have noticed yet that the database has restarted.
        core.sync_in_task().await?;
        Some(current()?).filter(is_same).ok_or_else(|| {
            refusal(format!(
                "the connection is not to the database `{}` that Tidings reads; use the Tidings \
                 server of its database or, if one is a replica of the other, set \
                 `live.accept_other_databases = true`",
                core.database().name()
            ))
        })
    }

    /// A Postgres standby has the database's OID, but does not know when the primary started.
    fn leads_to(&self, catalog: &Catalog) -> bool {
        let own = &catalog.database_id;
        let is_standby = |id: &String| id.ends_with('/') && own.starts_with(id);
        self.id
            .as_ref()
            .is_none_or(|id| id == own || is_standby(id))
    }

    /// Returns `None` for SQLite, which has no such state.
    pub(super) fn shared_state(&self, catalog: &Catalog) -> Result<Option<SharedState>, Fault> {
        let search_path = self.search_path.clone();
        let state = SharedState::new(self.role.clone(), search_path, &self.settings, catalog);
        if state.is_some() {
            let names = SHARED_SETTINGS.iter().map(|(name, _)| *name);
            self.require(names.chain(COMPARED_SETTINGS).chain([CLAIMS_SETTING]))?;
        }
        Ok(state)
    }

    /// The claims that the application has set for its row policies.
    pub(super) fn claims(&self) -> Result<Option<Map<String, Json>>, Fault> {
        let json = self.settings.get(CLAIMS_SETTING).and_then(Option::as_deref);
        let claims = json
            .filter(|json| !json.is_empty())
            .map(|json| auth::json::from_slice(json.as_bytes()));
        claims.transpose().map_err(|_| {
            refusal(format!(
                "the setting `{CLAIMS_SETTING}` must be a JSON object"
            ))
        })
    }

    /// The values of the settings that `query` reads, apart from those that the request replaces.
    pub(super) fn caller_settings(
        &self,
        query: &Query,
        has_own_claims: bool,
    ) -> Result<Settings, Fault> {
        let inputs = &query.plan.inputs;
        let names = || {
            let is_replaced = move |name: &str| has_own_claims && name.starts_with("request.jwt.");
            let names = inputs.settings();
            names.filter(move |name| *name != CLAIMS_SETTING && !is_replaced(name))
        };
        self.require(names())?;
        // That a setting is unset for the connection's role says nothing about another role.
        let has_same_role = inputs
            .role()
            .is_none_or(|role| self.role.as_deref() == Some(role));
        let settings = names().filter_map(|name| {
            let value = self.settings.get(name)?.clone();
            let is_set = value.as_ref().is_some_and(|value| !value.is_empty());
            (is_set || has_same_role).then(|| (name.to_owned(), value))
        });
        Ok(settings.collect())
    }

    /// Fails if `query` can have other rows there, because of state that our reads cannot adopt.
    pub(super) fn check_reproducible(
        &self,
        query: &Query,
        sql: &str,
        params: &[Json],
    ) -> Result<(), Fault> {
        let is_read = |name: &&String| query.plan.audit.names.contains(&name.to_lowercase());
        if let Some(name) = self.temporary_tables.iter().find(is_read) {
            return Err(refusal(format!(
                "Tidings cannot reproduce the connection: its temporary table `{name}` hides one \
                 that the statement reads; give the temporary table another name"
            )));
        }
        if let Some((name, value, own)) = find_conflict(&self.settings, query, sql) {
            return Err(refusal(format!(
                "Tidings cannot reproduce the connection: its `{name}` is `{value}`, which can \
                 change the statement's rows; run `SET {name} = '{own}'` on it"
            )));
        }
        self.check_local_time(query, params)
    }

    /// Fails if `query` converts to or from a local time that is not the application's.
    fn check_local_time(&self, query: &Query, params: &[Json]) -> Result<(), Fault> {
        let stated = self
            .settings
            .get(LOCAL_TIME_SETTING)
            .and_then(Option::as_ref);
        let own = query.catalog.session.settings.get(LOCAL_TIME_SETTING);
        if stated.is_none() || own.is_none() || stated == own {
            return Ok(());
        }
        let names = &query.plan.audit.names;
        let tables = query.catalog.tables.iter();
        let used = tables.filter(|table| names.contains(&table.name.to_ascii_lowercase()));
        let texts = used
            .filter_map(|table| table.view.as_deref())
            .chain([&*query.plan.select.sql]);
        let mut strings = BTreeSet::from_iter(
            params
                .iter()
                .filter_map(Json::as_str)
                .map(str::to_lowercase),
        );
        let mut has_call = false;
        for text in texts.map(str::to_lowercase) {
            has_call |= SQLITE_TIME_FUNCTIONS
                .split('|')
                .any(|name| text.contains(name));
            strings.extend(text.split('\'').skip(1).step_by(2).map(str::to_owned));
        }
        if has_call && (strings.contains("localtime") || strings.contains("utc")) {
            return Err(refusal(
                "the statement uses the local time, which differs between the application and \
                 Tidings; start both with the same TZ, or pass an offset such as '+9 hours'"
                    .to_owned(),
            ));
        }
        Ok(())
    }

    /// Postgres cannot list an application's own settings, so adapters learn the names from this
    /// error, and send the request again.
    fn require<'a>(&self, names: impl Iterator<Item = &'a str>) -> Result<(), Fault> {
        let missing = Vec::from_iter(names.filter(|name| !self.settings.contains_key(*name)));
        if missing.is_empty() || self.role.is_none() {
            return Ok(());
        }
        Err(refusal(format!(
            "`connection.settings` lacks: {}",
            missing.join(", ")
        )))
    }
}

impl SharedState {
    /// Returns `None` for SQLite, which has no such state. Missing `settings` are defaults.
    pub fn new(
        role: Option<String>,
        search_path: Option<Vec<String>>,
        settings: &Settings,
        catalog: &Catalog,
    ) -> Option<Self> {
        match catalog.dialect {
            Dialect::Postgres => {}
            Dialect::Mysql => return Some(Self::of_mysql(settings, catalog)),
            Dialect::Sqlite => return None,
        }
        let differing = SHARED_SETTINGS.iter().filter_map(|&(name, fallback)| {
            let value = settings
                .get(name)?
                .as_deref()
                .filter(|value| !value.is_empty());
            let value = value.unwrap_or(fallback).to_owned();
            let is_own = value.is_empty() || catalog.session.settings.get(name) == Some(&value);
            (!is_own).then(|| (name.to_owned(), value))
        });
        // The order of day and month affects only how dates are parsed, if their style is ISO.
        let date_order = settings.get(DATE_STYLE).cloned().flatten().filter(|style| {
            style.starts_with("ISO") && catalog.session.settings.get(DATE_STYLE) != Some(style)
        });
        let differing = differing.chain(date_order.map(|style| (DATE_STYLE.to_owned(), style)));
        let search_path = match search_path {
            // An empty list would stand for our own path.
            Some(path) if path.is_empty() => vec!["pg_catalog".to_owned()],
            path => path.unwrap_or_default(),
        };
        Some(Self {
            role,
            search_path,
            settings: differing.collect(),
        })
    }

    fn of_mysql(stated: &Settings, catalog: &Catalog) -> Self {
        let setting = |name: &str| {
            let default = catalog.session.settings.get(name);
            let value = stated.get(name).and_then(Option::as_ref).or(default)?;
            Some((name.to_owned(), value.clone()))
        };
        Self {
            settings: MYSQL_SETTINGS.into_iter().filter_map(setting).collect(),
            ..Self::default()
        }
    }

    /// How the connection differs from ours, with `first_schemas` before its search path.
    pub(super) fn session(&self, first_schemas: &[String], catalog: &Catalog) -> Session {
        match catalog.dialect {
            Dialect::Postgres => {}
            Dialect::Mysql | Dialect::Sqlite => {
                return Session {
                    settings: self.settings.clone(),
                    ..Session::default()
                };
            }
        }
        let own = &catalog.session;
        let rest = if self.search_path.is_empty() {
            &own.search_path
        } else {
            &self.search_path
        };
        let mut search_path = first_schemas.to_vec();
        search_path.extend(
            rest.iter()
                .filter(|schema| !first_schemas.contains(schema))
                .cloned(),
        );
        let session = Session {
            role: self.role.clone(),
            search_path,
            settings: self.settings.clone(),
            ..Session::default()
        };
        session.without(own)
    }
}

fn refusal(detail: String) -> Fault {
    Fault::detailed(Code::BadBody, detail)
}
