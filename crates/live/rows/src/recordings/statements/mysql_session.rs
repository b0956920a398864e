//! Finds the statements that can mean something else on the application's MySQL connection than on
//! ours. Most differences, such as a strict `sql_mode`, affect no SELECT.

use database::Catalog;
use serde_json::Value as Json;
use sql::Advice;

use crate::recordings::request::{RecordedConnection, RecordedStatement};

/// The modes that affect only writes and errors, or only stand for others.
const HARMLESS_MODES: &str = "ANSI ERROR_FOR_DIVISION_BY_ZERO IGNORE_BAD_TABLE_OPTIONS \
    IGNORE_SPACE NO_AUTO_CREATE_USER NO_AUTO_VALUE_ON_ZERO NO_DIR_IN_CREATE NO_ENGINE_SUBSTITUTION \
    NO_FIELD_OPTIONS NO_KEY_OPTIONS NO_TABLE_OPTIONS ONLY_FULL_GROUP_BY SIMULTANEOUS_ASSIGNMENT \
    STRICT_ALL_TABLES STRICT_TRANS_TABLES TRADITIONAL";

/// The modes that affect only a statement with this text. One that is in neither list affects all.
const NARROW_MODES: [(&str, &str); 8] = [
    ("ANSI_QUOTES", "\""),
    ("HIGH_NOT_PRECEDENCE", "not"),
    ("NO_BACKSLASH_ESCAPES", "\\"),
    ("NO_UNSIGNED_SUBTRACTION", "-"),
    ("NO_ZERO_DATE", "str_to_date"),
    ("NO_ZERO_IN_DATE", "str_to_date"),
    ("PIPES_AS_CONCAT", "||"),
    ("REAL_AS_FLOAT", "real"),
];

/// How a connection differs from ours.
#[derive(Debug)]
pub(super) struct MysqlSession {
    /// Its current database, unless that is ours.
    pub(super) other_database: Option<String>,
    /// True if its time zone may not be UTC.
    pub(super) has_local_time: bool,
    /// Its modes that are not harmless. Our connections have none.
    modes: Vec<String>,
    /// Its character set, unless that is UTF-8.
    character_set: Option<String>,
}

impl MysqlSession {
    pub(super) fn new(connection: &RecordedConnection, catalog: &Catalog) -> Self {
        let own = &catalog.session;
        let stated = |name: &str| connection.settings.get(name)?.as_deref();
        let own_setting = |name: &str| own.settings.get(name).map_or("", String::as_str);
        let setting = |name: &str| stated(name).unwrap_or_else(|| own_setting(name));
        let is_harmless = |mode: &str| HARMLESS_MODES.split(' ').any(|known| known == mode);
        let modes = setting("sql_mode").split_terminator(',');
        let differing = modes.filter(|mode| !is_harmless(mode));
        let collation = stated("collation_connection");
        let character_set = collation.and_then(|name| name.split('_').next());
        let database = connection.search_path.iter().flatten().next();
        Self {
            other_database: database
                .filter(|name| !own.search_path.contains(name))
                .cloned(),
            has_local_time: !is_utc(setting("time_zone"), own_setting("system_time_zone")),
            modes: differing.map(str::to_owned).collect(),
            character_set: character_set
                .filter(|name| !name.starts_with("utf8"))
                .map(str::to_owned),
        }
    }

    /// Why `statement` can be neither analysed nor run on our connection.
    pub(super) fn obstacle(&self, statement: &RecordedStatement) -> Option<Advice> {
        let sql = &statement.sql;
        let is_affected = |mode: &&String| {
            let narrow = NARROW_MODES.iter().find(|(name, _)| name == mode);
            narrow.is_none_or(|(_, text)| sql.to_ascii_lowercase().contains(text))
        };
        let texts = || statement.params.iter().flatten().filter_map(Json::as_str);
        let is_recoded = |character_set: &&String| {
            *character_set == "binary" || !sql.is_ascii() || !texts().all(str::is_ascii)
        };
        if self.other_database.is_some() {
            Some(Advice::new(
                "its connection has another current database than that of Tidings",
                "run it on a connection to the same one",
            ))
        } else if let Some(mode) = self.modes.iter().find(is_affected) {
            Some(Advice::new(
                format!(
                    "its meaning can depend on the `sql_mode` {mode}, in which Tidings differs"
                ),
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
