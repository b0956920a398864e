//! Finds the statements that can mean something else on the application's MySQL connection than on
//! ours, even with the settings that a read adopts.

use database::Catalog;
use serde_json::Value as Json;
use sql::Advice;

use super::sql_mode::SqlMode;
use crate::request::{RecordedConnection, RecordedStatement};

/// How a connection differs from ours.
#[derive(Debug)]
pub(super) struct MysqlSession {
    /// Its current database, unless that is ours.
    pub(super) other_database: Option<String>,
    /// True if its time zone may not be UTC.
    pub(super) has_local_time: bool,
    pub(super) sql_mode: SqlMode,
    /// Its character set, unless that is UTF-8.
    character_set: Option<String>,
}

impl MysqlSession {
    pub(super) fn new(connection: &RecordedConnection, catalog: &Catalog) -> Self {
        let own = &catalog.session;
        let stated = |name: &str| connection.settings.get(name)?.as_deref();
        let own_setting = |name: &str| own.settings.get(name).map_or("", String::as_str);
        let setting = |name: &str| stated(name).unwrap_or_else(|| own_setting(name));
        let collation = stated("collation_connection");
        let character_set = collation.and_then(|name| name.split('_').next());
        let database = connection.search_path.iter().flatten().next();
        Self {
            other_database: database
                .filter(|name| !own.search_path.contains(name))
                .cloned(),
            has_local_time: !is_utc(setting("time_zone"), own_setting("system_time_zone")),
            sql_mode: SqlMode::new(setting("sql_mode")),
            character_set: character_set
                .filter(|name| !name.starts_with("utf8"))
                .map(str::to_owned),
        }
    }

    /// Why `statement` can be neither analysed nor run on our connection.
    pub(super) fn obstacle(&self, statement: &RecordedStatement) -> Option<Advice> {
        let sql = &statement.sql;
        let texts = || statement.params.iter().flatten().filter_map(Json::as_str);
        let is_recoded = |character_set: &&String| {
            *character_set == "binary" || !sql.is_ascii() || !texts().all(str::is_ascii)
        };
        if self.other_database.is_some() {
            Some(Advice::new(
                "its connection has another current database than that of Tidings",
                "run it on a connection to the same one",
            ))
        } else if let Some(mode) = self.sql_mode.obstacle(sql) {
            Some(Advice::new(
                format!("Tidings cannot analyse it under the `sql_mode` {mode}"),
                "change that mode on the application's connections",
            ))
        } else if texts().any(is_time_with_offset)
            || self.has_local_time && sql.split(['\'', '"']).any(is_time_with_offset)
        {
            Some(Advice::new(
                "MySQL converts a time with an offset in some comparisons, but not in others",
                "pass the time in the connection's zone, without an offset",
            ))
        } else {
            let character_set = self.character_set.iter().find(is_recoded)?;
            Some(Advice::new(
                format!("its connection reads text as {character_set}"),
                "connect with the character set utf8mb4",
            ))
        }
    }
}

/// The server's own zone is known only by an abbreviation such as `GMT`, which can be that of a
/// zone with summer time.
fn is_utc(zone: &str, system_zone: &str) -> bool {
    matches!(
        (zone, system_zone),
        ("+00:00" | "UTC" | "Etc/UTC" | "GMT", _) | ("SYSTEM", "UTC")
    )
}

/// True for `2020-01-02 03:04:05+06:00`.
fn is_time_with_offset(text: &str) -> bool {
    matches!(
        text.as_bytes(),
        [_, _, _, _, b'-', .., b'+' | b'-', _, _, b':', _, _]
    )
}
