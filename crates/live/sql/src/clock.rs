//! Finds where text such as `'now'` becomes a time, which makes a result depend on the clock.
//!
//! The word alone proves nothing: `status = 'today'` is fine, and `due = 'today'` is not. Postgres
//! converts a literal while it parses a statement, so we misspell each candidate and see whether it
//! reports an invalid time. A cast of text, and SQLite's date functions, convert while the
//! statement runs. For those, the binder tracks where each text can come from.

use std::collections::BTreeSet;

use database::{Database, Dialect, Error};

use crate::bind::{Op, Tree};
use crate::input::Inputs;
use crate::text::Text;

const POSTGRES_WORDS: [&str; 4] = ["now", "today", "tomorrow", "yesterday"];
/// SQLite's date and time functions, separated by `|`.
pub const SQLITE_TIME_FUNCTIONS: &str = "date|datetime|julianday|strftime|time|timediff|unixepoch";
const POSTGRES_TYPES: &str = "date|time|timetz|timestamp|timestamptz|daterange|tsrange|tstzrange|\
    datemultirange|tsmultirange|tstzmultirange";

/// Text that is, or that a caller could make, a time relative to the present.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TextSource {
    Input(usize),
    RelativeLiteral,
}

/// True if the database would read `text` as a time relative to the present.
pub(crate) fn is_relative(text: &str, dialect: Dialect) -> bool {
    let text = text.to_ascii_lowercase();
    match dialect {
        Dialect::Mysql => false,
        Dialect::Sqlite => ["now", "subsec", "subsecond"].contains(&&*text),
        // Inside an array or a range, quotes and backslashes can interrupt a word.
        Dialect::Postgres => (text.replace(['\\', '"'], ""))
            .split(|next: char| !next.is_ascii_alphabetic())
            .any(|word| POSTGRES_WORDS.contains(&word)),
    }
}

/// True if `text` starts like `2026-01-31 12:00`.
pub(crate) fn is_timestamp(text: &str) -> bool {
    let is_like = |(letter, pattern): (u8, u8)| match pattern {
        b'0' => letter.is_ascii_digit(),
        b' ' => letter == b' ' || letter == b'T',
        _ => letter == pattern,
    };
    let pattern = "0000-00-00 00:00";
    text.len() >= pattern.len() && text.bytes().zip(pattern.bytes()).all(is_like)
}

pub(crate) fn is_time_type(name: &str) -> bool {
    POSTGRES_TYPES
        .split('|')
        .any(|known| known.eq_ignore_ascii_case(name))
}

/// The expressions that read text as a time while the statement runs, and that text's sources.
pub(crate) fn conversions(tree: &Tree, dialect: Dialect) -> Vec<(String, BTreeSet<TextSource>)> {
    let mut found = Vec::new();
    for expr in &tree.exprs {
        let is_sqlite_function =
            |name: &str| SQLITE_TIME_FUNCTIONS.split('|').any(|known| known == name);
        let times = match (&expr.op, dialect) {
            (Op::Call(name), Dialect::Sqlite) if is_sqlite_function(name) => match &**name {
                "strftime" => expr.args.get(1..2),
                "timediff" => expr.args.get(..2),
                _ => expr.args.get(..1),
            },
            (Op::Call(name) | Op::Cast(name), Dialect::Postgres) if is_time_type(name) => {
                expr.args.get(..1)
            }
            (_, Dialect::Mysql | Dialect::Postgres | Dialect::Sqlite) => continue,
        };
        let sources = match times {
            Some(times) => times
                .iter()
                .flat_map(|time| &time.ty.text_sources)
                .copied()
                .collect(),
            None => [TextSource::RelativeLiteral].into(),
        };
        found.push((expr.sql.clone(), sources));
    }
    found
}

/// True if the statement has text such as `'now'`, or it or a view has a call such as `date()`.
pub(crate) fn may_convert_now(text: &Text, tree: &Tree) -> bool {
    let mut conversions = conversions(tree, text.dialect).into_iter();
    (0..text.len()).any(|position| is_relative_literal(text, position))
        || conversions.any(|(_, sources)| sources.contains(&TextSource::RelativeLiteral))
}

/// Like [`conversions`], for the casts to domains over a time.
pub(crate) async fn domain_conversions(
    database: &dyn Database,
    tree: &Tree,
    dialect: Dialect,
) -> Result<Vec<(String, BTreeSet<TextSource>)>, Error> {
    let mut found = Vec::new();
    match dialect {
        Dialect::Postgres => {}
        Dialect::Mysql | Dialect::Sqlite => return Ok(found),
    }
    let casts = tree.unknown_casts.iter();
    let casts = Vec::from_iter(casts.filter(|(cast, _)| !cast.args[0].ty.text_sources.is_empty()));
    let targets = BTreeSet::from_iter(casts.iter().map(|(_, target)| target));
    for target in targets {
        let is_time = match database.describe(&format!("SELECT NULL::{target}")).await {
            Ok(description) => is_time_type(&description.column_base_types.concat()),
            Err(Error::Sql(_)) => false,
            Err(error) => return Err(error),
        };
        for (cast, other) in &casts {
            if is_time && other == target {
                found.push((cast.sql.clone(), cast.args[0].ty.text_sources.clone()));
            }
        }
    }
    Ok(found)
}

/// Like [`conversions`], for a statement and its views that the binder does not understand. If they
/// convert any text, it may be any literal or input.
pub(crate) fn possible_conversions(texts: &[Text]) -> Vec<(String, BTreeSet<TextSource>)> {
    let mut sources = BTreeSet::new();
    let mut conversion = None;
    for text in texts {
        let patterns = match text.dialect {
            Dialect::Mysql => Vec::new(),
            Dialect::Sqlite => vec![format!("{SQLITE_TIME_FUNCTIONS} (")],
            Dialect::Postgres => vec![
                format!("::|as {POSTGRES_TYPES}"),
                format!("{POSTGRES_TYPES} ("),
            ],
        };
        for position in 0..text.len() {
            sources.extend(text.input(position).map(TextSource::Input));
            let mut reads_clock = is_relative_literal(text, position);
            if patterns.iter().any(|pattern| text.is(position, pattern)) {
                conversion = Some(format!("{}…", text.slice(position..position + 2)));
                let has_second = text.level(position + 2).any(|index| text.is(index, ","));
                reads_clock |=
                    text.is(position, "* ( )") || text.is(position, "strftime") && !has_second;
            }
            sources.extend(reads_clock.then_some(TextSource::RelativeLiteral));
        }
    }
    Vec::from_iter(conversion.map(|sql| (sql, sources)))
}

/// The first literal that Postgres reads as a relative time when it parses the statement.
pub(crate) async fn parsed_literal(
    database: &dyn Database,
    text: &Text,
    inputs: &mut Inputs,
) -> Result<Option<String>, Error> {
    const INVALID_DATETIME_FORMAT: &str = "SQLSTATE 22007";
    match text.dialect {
        Dialect::Postgres => {}
        Dialect::Mysql | Dialect::Sqlite => return Ok(None),
    }
    for position in 0..text.len() {
        if !is_relative_literal(text, position) {
            continue;
        }
        let mut misspelt = text.clone();
        let literal = &mut misspelt.lexemes[position].spelling;
        for word in POSTGRES_WORDS {
            *literal = literal.to_ascii_lowercase().replace(word, "nonsense");
        }
        let sql = inputs.template(&misspelt).sql;
        match database.describe_in(&inputs.shared_session, &sql).await {
            Err(Error::Sql(message)) if message.contains(INVALID_DATETIME_FORMAT) => {
                return Ok(Some(text.lexemes[position].spelling.clone()));
            }
            Ok(_) | Err(Error::Sql(_) | Error::Parameter { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

fn is_relative_literal(text: &Text, position: usize) -> bool {
    let quotes = match text.dialect {
        Dialect::Postgres => ['\'', '$'],
        Dialect::Mysql | Dialect::Sqlite => ['\'', '"'],
    };
    let spelling = &text.lexemes[position].spelling;
    spelling.ends_with(quotes) && is_relative(spelling.trim_matches(quotes), text.dialect)
}
