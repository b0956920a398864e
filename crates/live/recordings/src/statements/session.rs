//! Compares one of the application's connections with ours.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use database::{COMPARED_SETTINGS, Catalog, Dialect, LOCAL_TIME_SETTING};
use mutex::lock;
use posted::SharedState;
use sql::{Advice, ForeignSession};

use super::Resolver;
use super::mysql_session::MysqlSession;
use crate::request::RecordedConnection;

/// Recorders keep the description of a connection for ten seconds.
const FORMER_ID_LIFETIME: Duration = Duration::from_secs(30);

/// The IDs of our database. It gets another when Postgres restarts, or it is created again.
#[derive(Debug, Default)]
pub(super) struct DatabaseIds {
    current: String,
    /// The one before, and until when a recorder can still report it.
    former: Option<(String, Instant)>,
}

impl DatabaseIds {
    /// True if `id` was that of the database of `catalog` a moment ago.
    fn is_former(&mut self, id: &str, catalog: &Catalog) -> bool {
        let now = Instant::now();
        if self.current != catalog.database_id {
            let former = std::mem::replace(&mut self.current, catalog.database_id.clone());
            self.former = Some((former, now + FORMER_ID_LIFETIME)).filter(|(id, _)| !id.is_empty());
        }
        let former = self.former.as_ref();
        former.is_some_and(|(former, until)| former == id && now < *until)
    }
}

#[derive(Debug)]
pub(super) struct Session {
    /// What a plan adopts of it.
    pub(super) state: Option<SharedState>,
    /// What keeps a statement from being run.
    pub(super) foreign: Arc<ForeignSession>,
    pub(super) target: Target,
    /// `None` on any other database.
    pub(super) mysql: Option<MysqlSession>,
}

/// The database that a connection leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Ours,
    /// A standby, which can lack a commit when the page refetches.
    Replica,
    /// A Postgres database with the OID of ours, but on a server that started at another time.
    Copy,
    Other,
}

impl Session {
    pub(super) fn new(
        resolver: &Resolver,
        catalog: &Catalog,
        connection: &RecordedConnection,
    ) -> Self {
        let stated = |name: &str| connection.settings.get(name)?.as_deref();
        let lower =
            |names: &[String]| BTreeSet::from_iter(names.iter().map(|name| name.to_lowercase()));
        let mysql = match catalog.dialect {
            Dialect::Mysql => Some(MysqlSession::new(connection, catalog)),
            Dialect::Postgres | Dialect::Sqlite => None,
        };
        let differs = |name: &str, own: Option<&str>| {
            let zones = stated(name).zip(own);
            zones.is_some_and(|(zone, own)| canonical(zone) != canonical(own))
        };
        let has_other_time_zone = match catalog.dialect {
            Dialect::Postgres => {
                differs("timezone", resolver.core.database().time_zone().as_deref())
            }
            Dialect::Mysql => mysql.as_ref().is_some_and(|mysql| mysql.has_local_time),
            Dialect::Sqlite => {
                let own = catalog.session.settings.get(LOCAL_TIME_SETTING);
                differs(LOCAL_TIME_SETTING, own.map(String::as_str))
            }
        };
        let other_value = |name: &str| {
            let own = catalog.session.settings.get(name)?;
            stated(name).filter(|value| value != own)
        };
        let other_setting = COMPARED_SETTINGS.into_iter().find(|name| {
            other_value(name).is_some_and(|value| can_affect_any_statement(name, value))
        });
        let foreign = ForeignSession {
            other_setting,
            has_other_interval_style: other_value("intervalstyle").is_some(),
            is_changed: connection.changed,
            is_approximate: connection.approximate,
            has_other_time_zone,
            functions: lower(&connection.functions),
            collations: lower(&connection.collations),
        };
        let search_path = connection.search_path.clone();
        let id = connection.id.as_deref().unwrap_or_default();
        let was_ours = lock(&resolver.database_ids).is_former(id, catalog);
        let mut settings = connection.settings.clone();
        if let Some(mysql) = &mysql {
            settings.insert("sql_mode".to_owned(), Some(mysql.sql_mode.adopted()));
        }
        Self {
            state: SharedState::new(connection.role.clone(), search_path, &settings, catalog),
            foreign: foreign.into(),
            target: Target::of(
                connection,
                catalog,
                was_ours || resolver.core.config().accepts_other_databases,
            ),
            mysql,
        }
    }

    /// The schemas in which it finds tables. If empty, they are ours.
    pub(super) fn search_path(&self) -> &[String] {
        match (&self.mysql, &self.state) {
            (Some(mysql), _) => mysql.other_database.as_slice(),
            (None, Some(state)) => &state.search_path,
            (None, None) => &[],
        }
    }

    /// True if row policies may apply to it, although they do not apply to us.
    pub(super) fn may_have_other_role(&self, catalog: &Catalog) -> bool {
        let role = self.state.as_ref().and_then(|state| state.role.as_ref());
        role.map_or(self.foreign.is_changed, |role| {
            Some(role) != catalog.session.role.as_ref()
        })
    }
}

impl Target {
    fn of(connection: &RecordedConnection, catalog: &Catalog, accepts_others: bool) -> Self {
        let own = &catalog.database_id;
        let id = connection.id.as_ref().unwrap_or(own);
        let may_be_copy = match catalog.dialect {
            Dialect::Postgres => id.split('/').next() == own.split('/').next(),
            Dialect::Mysql => connection.search_path.as_ref() == Some(&catalog.session.search_path),
            Dialect::Sqlite => false,
        };
        let is_standby = match catalog.dialect {
            // A replica need not be `read_only`.
            Dialect::Mysql if id != own => connection.replica || !accepts_others,
            // Tidings can follow a replica too. Otherwise two servers have one name.
            Dialect::Mysql => {
                let read_only = catalog.session.settings.get("read_only");
                connection.replica && read_only.is_some_and(|own| own == "0" || own == "OFF")
            }
            Dialect::Postgres | Dialect::Sqlite => connection.replica || id.ends_with('/'),
        };
        if id != own && !may_be_copy && !accepts_others {
            Self::Other
        } else if is_standby {
            Self::Replica
        } else if id == own || accepts_others {
            Self::Ours
        } else {
            Self::Copy
        }
    }

    /// Why its statements are not followed reliably.
    pub(super) fn advice(self, database: &str) -> Option<Advice> {
        let (cause, fix) = match self {
            Self::Ours | Self::Replica => return None,
            Self::Copy => (
                format!("it ran on another server than that of `{database}`, or before a restart"),
                "if this persists, connect the application and Tidings to the same server",
            ),
            Self::Other => (
                format!("it ran on another database than `{database}`"),
                "connect both to the same one, or let `recordings.max_age` bound its age",
            ),
        };
        Some(Advice::new(cause, fix))
    }
}

/// Takes one of [`COMPARED_SETTINGS`] whose `value` is not ours.
fn can_affect_any_statement(name: &str, value: &str) -> bool {
    match name {
        // Reads adopt its other part, the order of day and month.
        "datestyle" => !value.starts_with("ISO"),
        // Each positive value prints the shortest exact form.
        "extra_float_digits" => !value.parse::<i8>().is_ok_and(|digits| digits > 0),
        // The other styles differ only in how they print. Rails sets `iso_8601`.
        "intervalstyle" => value == "sql_standard",
        _ => true,
    }
}

/// The name of a time zone, which is the same for all aliases of UTC.
fn canonical(zone: &str) -> String {
    let zone = zone.to_ascii_uppercase();
    match zone.trim_start_matches("ETC/") {
        // The first is the result of `SET TIME ZONE INTERVAL '+00:00'`, which Sequelize runs.
        "<+00>-00" | "GMT" | "UCT" | "UTC" | "ZULU" => "UTC".to_owned(),
        _ => zone,
    }
}
