//! Runs an operator's script, in one transaction where SQLite allows it.
//!
//! As in Postgres, a BEGIN makes that transaction the script's own, and a COMMIT ends it.

use database::{Error, ScriptError, ScriptPlace};
use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::{Batch, Connection};

use crate::error::Result;
use crate::statement::with_legacy_quotes;

/// Statements that fail, or do nothing, inside a transaction.
const OUTSIDE_TRANSACTIONS: [&str; 7] = [
    "attach",
    "detach",
    "vacuum",
    "pragma foreign_keys",
    "pragma journal_mode",
    "pragma synchronous",
    "pragma wal_checkpoint",
];

struct Runner<'a> {
    db: &'a Connection,
    /// True while a transaction is open that the script did not begin.
    is_implicit: bool,
    changed_rows: u64,
}

/// Returns the number of rows that `script` changes directly. After an error, the caller must close
/// the connection, which rolls the transaction back.
pub(crate) fn execute(db: &Connection, script: &str) -> Result<u64, ScriptError> {
    let mut runner = Runner {
        db,
        is_implicit: false,
        changed_rows: 0,
    };
    let mut rest = script;
    while !rest.is_empty() {
        let next = skip_comments(rest).and_then(|statements| {
            rest = statements;
            runner.run_first(statements)
        });
        rest = next.map_err(|failure| ScriptError {
            error: failure.0,
            place: Some(ScriptPlace::Offset(script.len() - rest.len())),
        })?;
    }
    runner.commit_implicit().map_err(Error::from)?;
    if !db.is_autocommit() {
        let message = "the script left a transaction open, which was rolled back; add COMMIT";
        return Err(Error::Sql(message.into()).into());
    }
    Ok(runner.changed_rows)
}

impl Runner<'_> {
    /// Runs the statement with which `script` starts, and returns the text after it.
    fn run_first<'s>(&mut self, script: &'s str) -> Result<&'s str> {
        let start = script[..script.floor_char_boundary(64)].to_ascii_lowercase();
        let start = start.split_whitespace().collect::<Vec<_>>().join(" ");
        let is_begin = start.starts_with("begin");
        if OUTSIDE_TRANSACTIONS
            .iter()
            .any(|words| start.starts_with(words))
        {
            self.commit_implicit()?;
        } else if !is_begin && !script.is_empty() && self.db.is_autocommit() {
            let is_read = ["select", "explain"]
                .iter()
                .any(|word| start.starts_with(word));
            // A deferred transaction that has read cannot wait for the write lock.
            if !is_read {
                self.db.execute_batch("BEGIN IMMEDIATE")?;
                self.is_implicit = true;
            }
        }
        let adopts_transaction = is_begin && self.is_implicit;
        let db = self.db;
        let (text, changed) = with_legacy_quotes(db, script, || {
            let Some(mut statement) = Batch::new(db, script).next()? else {
                return Ok((None, 0));
            };
            let text = statement.expanded_sql();
            let before = db.total_changes();
            if !adopts_transaction {
                let mut rows = statement.query([])?;
                while rows.next()?.is_some() {}
            }
            // `changes` keeps its value across statements that change no table.
            Ok((text, db.changes().min(db.total_changes() - before)))
        })?;
        self.changed_rows += changed;
        self.is_implicit &= !adopts_transaction && !db.is_autocommit();
        match text.map_or(Some(""), |text| script.strip_prefix(&text)) {
            Some(rest) => Ok(rest),
            None => Err(Error::Sql("a script cannot have parameters".into()).into()),
        }
    }

    fn commit_implicit(&mut self) -> Result<()> {
        if std::mem::take(&mut self.is_implicit) {
            self.db.execute_batch("COMMIT")?;
        }
        Ok(())
    }
}

/// Removes leading white space, semicolons and comments. A lone CR ends a comment, as in Postgres.
fn skip_comments(mut script: &str) -> Result<&str> {
    loop {
        script = script.trim_start_matches(|next: char| next.is_ascii_whitespace() || next == ';');
        script = if let Some(comment) = script.strip_prefix("--") {
            comment.split_once(['\n', '\r']).unwrap_or_default().1
        } else if let Some(comment) = script.strip_prefix("/*") {
            let unclosed = || Error::Sql("a comment is not closed; add */".into());
            comment.split_once("*/").ok_or_else(unclosed)?.1
        } else {
            return Ok(script);
        };
    }
}
