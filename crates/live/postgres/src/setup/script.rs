//! The text of a SQL script, which is safe in `psql` and in a terminal whatever its names contain.
//!
//! A name with a line break would end a comment, and one with `$$` a `DO` block. Such names are
//! written with Unicode escapes: the table `a$` becomes `U&"a\+000024"`.

use std::fmt::{self, Write};

/// Statements for an administrator, with comments.
#[derive(Debug, Default)]
pub struct Script {
    text: String,
    statement_count: usize,
}

impl Script {
    /// The number of statements, without those in comments and those that can be skipped.
    pub const fn statement_count(&self) -> usize {
        self.statement_count
    }

    /// Adds a paragraph that is only a comment.
    pub fn note(&mut self, comment: &str) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
        for line in escape_names(comment).lines() {
            let line = line.replace(|character| !is_visible(character), " ");
            let _ = writeln!(self.text, "-- {line}");
        }
    }

    /// Adds `statements` below `comment`, unless there are none. They contain no string literal
    /// with a double quote.
    pub(super) fn section(&mut self, comment: &str, statements: impl IntoIterator<Item = String>) {
        for (index, sql) in statements.into_iter().enumerate() {
            if index == 0 {
                self.note(comment);
            }
            let _ = writeln!(self.text, "{};", escape_names(&sql));
            self.statement_count += 1;
        }
    }

    /// Like [`section`](Self::section), but a group of statements that is refused for lack of a
    /// privilege is skipped as a whole, with a warning.
    pub(super) fn skippable_section(&mut self, comment: &str, groups: &[Vec<String>]) {
        let blocks = groups.iter().map(|group| {
            format!(
                "DO $$ BEGIN\n  {};\nEXCEPTION WHEN insufficient_privilege THEN \
                 RAISE WARNING 'skipped: %', SQLERRM;\nEND $$",
                group.join(";\n  ")
            )
        });
        let statement_count = self.statement_count;
        let timeouts = ["SET lock_timeout = '2s'", "RESET lock_timeout"].map(str::to_owned);
        if !groups.is_empty() {
            let [set, reset] = timeouts;
            self.section(comment, [set].into_iter().chain(blocks).chain([reset]));
        }
        self.statement_count = statement_count;
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// One statement that applies all of `statements` or none. With `BEGIN` and `COMMIT`, the setting
/// `ON_ERROR_ROLLBACK` of `psql` would continue after an error.
pub(super) fn atomic(statements: &[String]) -> String {
    match statements {
        [only] => only.clone(),
        _ => format!("DO $$ BEGIN\n  {};\nEND $$", statements.join(";\n  ")),
    }
}

fn escape_names(sql: &str) -> String {
    let is_plain = |character| is_visible(character) && character != '$';
    let mut escaped = String::new();
    let mut rest = sql;
    while let Some(start) = rest.find('"') {
        escaped.push_str(&rest[..start]);
        let (name, after) = split_name(&rest[start..]);
        rest = after;
        if name.chars().all(is_plain) {
            escaped.push_str(name);
            continue;
        }
        escaped.push_str("U&");
        for character in name.chars() {
            if is_plain(character) && character != '\\' {
                escaped.push(character);
            } else {
                let _ = write!(escaped, "\\+{:06X}", u32::from(character));
            }
        }
    }
    escaped + rest
}

/// Splits `text` after the quoted name with which it starts.
fn split_name(text: &str) -> (&str, &str) {
    let mut is_open = false;
    let end = text.find(|character| {
        is_open ^= character == '"';
        !is_open && character != '"'
    });
    text.split_at(end.unwrap_or(text.len()))
}

fn is_visible(character: char) -> bool {
    character == ' ' || character.is_ascii_graphic() || character.is_alphanumeric()
}
