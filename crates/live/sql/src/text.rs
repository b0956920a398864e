//! SQL as its author spelled it, divided into tokens.
//!
//! The database runs this text, with edits such as an added policy. It never runs the parser's
//! print of a statement, which can mean something else. The input with index 3 is the token `$3`.

use std::fmt;
use std::ops::Range;

use database::Dialect;
use sqlparser::dialect::{self, MySqlDialect, PostgreSqlDialect, SQLiteDialect};
use sqlparser::tokenizer::{Location, Token, Tokenizer};

use crate::mysql;

const TOKENS_MAX: usize = 8_000;

#[derive(Clone, Debug)]
pub(crate) struct Text {
    pub(crate) dialect: Dialect,
    pub(crate) lexemes: Vec<Lexeme>,
}

#[derive(Clone, Debug)]
pub(crate) struct Lexeme {
    pub(crate) token: Token,
    pub(crate) spelling: String,
    /// Stands for the white space and comments before it.
    pub(crate) separator: &'static str,
    /// True if it comes from a policy, whose names are resolved by stricter rules.
    pub(crate) is_policy: bool,
}

/// A range of tokens and its replacement.
pub(crate) type Edit = (Range<usize>, Text);

impl Text {
    pub(crate) fn new(sql: &str, dialect: Dialect) -> Result<Self, String> {
        let text = Self::unlimited(sql, dialect)?;
        if sql.contains('\0') {
            return Err("SQL cannot contain a NUL character".to_owned());
        }
        if text.len() > TOKENS_MAX {
            return Err(format!(
                "the SQL has {} tokens, and the limit is {TOKENS_MAX}; move its values into a \
                 list or a table",
                text.len()
            ));
        }
        Ok(text)
    }

    /// Like [`new`](Self::new), for a text that is not parsed, and can have long lists.
    pub(crate) fn unlimited(sql: &str, dialect: Dialect) -> Result<Self, String> {
        let is_mysql = match dialect {
            Dialect::Mysql => true,
            Dialect::Postgres | Dialect::Sqlite => false,
        };
        let hidden = is_mysql.then(|| mysql::hide_executable_comments(sql));
        let source = hidden.as_deref().unwrap_or(sql);
        let mut tokenizer = Tokenizer::new(grammar(dialect), source).with_unescape(false);
        let tokens = tokenizer
            .tokenize_with_location()
            .map_err(|error| format!("syntax error: {error}"))?;
        let mut characters = locate(sql).peekable();
        let mut lexemes: Vec<Lexeme> = Vec::new();
        let mut skipped = String::new();
        for spanned in tokens {
            let next = || Some(characters.next_if(|(at, _)| *at < spanned.span.end)?.1);
            let mut spelling: String = std::iter::from_fn(next).collect();
            let token = match spanned.token {
                Token::Whitespace(_) if is_mysql && mysql::is_executable(&spelling) => {
                    mysql::EXECUTABLE_COMMENT
                }
                Token::Whitespace(_) => {
                    skipped += &spelling;
                    continue;
                }
                // sqlparser reads the integer 0x04 as the blob X'04'.
                Token::HexStringLiteral(_) if spelling.starts_with('0') => {
                    Token::Number(spelling.clone(), false)
                }
                Token::DoubleEq => {
                    match dialect {
                        Dialect::Postgres => spelling.truncate("=".len()),
                        Dialect::Mysql | Dialect::Sqlite => {}
                    }
                    Token::DoubleEq
                }
                // sqlparser reads pgvector's `<+>` as three operators.
                Token::Gt
                    if skipped.is_empty()
                        && let Some(start) = split_operator(&lexemes) =>
                {
                    skipped += lexemes[start].separator;
                    lexemes.truncate(start);
                    spelling.insert_str(0, "<+");
                    Token::CustomBinaryOperator(spelling.clone())
                }

                token => token,
            };
            let separator = separator(lexemes.last(), &std::mem::take(&mut skipped), &spelling);
            lexemes.push(Lexeme {
                token,
                spelling,
                separator,
                is_policy: false,
            });
        }
        lexemes.pop_if(|last| last.token == Token::SemiColon);
        let mut text = Self { dialect, lexemes };
        if is_mysql {
            mysql::normalize(&mut text);
        }
        Ok(text)
    }

    /// Like [`new`](Self::new), but refuses several statements.
    pub(crate) fn statement(sql: &str, dialect: Dialect) -> Result<Self, String> {
        let text = Self::new(sql, dialect)?;
        if text
            .lexemes
            .iter()
            .any(|lexeme| lexeme.token == Token::SemiColon)
        {
            return Err("expected one statement per string, found `;`".to_owned());
        }
        Ok(text)
    }

    /// Applies edits that do not overlap. Insertions at one position keep their order.
    pub(crate) fn apply(&mut self, mut edits: Vec<Edit>) {
        edits.sort_by_key(|(range, _)| (range.start, range.end));
        for (range, mut replacement) in edits.into_iter().rev() {
            let is_policy = self.lexemes[range.clone()]
                .iter()
                .any(|lexeme| lexeme.is_policy);
            for lexeme in &mut replacement.lexemes {
                lexeme.is_policy |= is_policy;
            }
            let boundaries = [range.start, range.start + replacement.len()];
            self.lexemes.splice(range, replacement.lexemes);
            for index in boundaries {
                let is_tight = self.is(index.wrapping_sub(1), "(") || self.is(index, ")|,|::");
                if let Some(lexeme) = self.lexemes.get_mut(index) {
                    lexeme.separator = if is_tight { "" } else { " " };
                }
            }
        }
    }

    pub(crate) fn edit(&self, range: Range<usize>, sql: &str) -> Result<Edit, String> {
        Ok((range, Self::new(sql, self.dialect)?))
    }

    pub(crate) const fn len(&self) -> usize {
        self.lexemes.len()
    }

    pub(crate) fn token(&self, index: usize) -> &Token {
        self.lexemes
            .get(index)
            .map_or(&Token::EOF, |lexeme| &lexeme.token)
    }

    /// True if the tokens from `index` on match `pattern`, such as `is not null|true`. A `*` in the
    /// pattern matches any token.
    pub(crate) fn is(&self, index: usize, pattern: &str) -> bool {
        let mut rest = self.lexemes.get(index..).unwrap_or_default().iter();
        pattern.split(' ').all(|choices| {
            rest.next().is_some_and(|lexeme| {
                let is_spelling = |choice: &str| choice.eq_ignore_ascii_case(&lexeme.spelling);
                choices == "*" || choices.split('|').any(is_spelling)
            })
        })
    }

    /// Like [`is`](Self::is), for the tokens that end before `index`.
    pub(crate) fn follows(&self, index: usize, pattern: &str) -> bool {
        self.is(index.wrapping_sub(pattern.split(' ').count()), pattern)
    }

    /// Like [`is`](Self::is), but false for a name such as `t.limit` or `AS from`.
    pub(crate) fn is_keyword(&self, index: usize, pattern: &str) -> bool {
        let is_alias = || self.follows(index, "as") && !self.follows(index, ".|as as");
        self.is(index, pattern) && !self.follows(index, ".") && !is_alias()
    }

    pub(crate) fn has_keyword(&self, pattern: &str) -> bool {
        (0..self.len()).any(|index| self.is_keyword(index, pattern))
    }

    /// True if the token at `index` is the number of rows to skip, also in `LIMIT 10, 5`.
    pub(crate) fn is_offset(&self, index: usize) -> bool {
        self.follows(index, "offset") || self.follows(index, "limit") && self.is(index + 1, ",")
    }

    /// The input that the token at `index` stands for.
    pub(crate) fn input(&self, index: usize) -> Option<usize> {
        match self.token(index) {
            Token::Placeholder(name) => input_index(name),
            _ => None,
        }
    }

    /// The positions from `start` to the enclosing bracket. Of a nested pair of brackets and its
    /// contents, only the opening one is included.
    pub(crate) fn level(&self, start: usize) -> impl Iterator<Item = usize> {
        let mut depth = 0_usize;
        let positions = (start..self.len()).map_while(move |index| {
            let is_outermost = depth == 0;
            match self.token(index) {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth = depth.checked_sub(1)?,
                _ => {}
            }
            Some(is_outermost.then_some(index))
        });
        positions.flatten()
    }

    /// The position of the bracket that ends the [level](Self::level) of `start`, or the length.
    pub(crate) fn level_end(&self, start: usize) -> usize {
        let mut depth = 0;
        let end = (start..self.len()).find(|index| {
            match self.token(*index) {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth -= 1,
                _ => {}
            }
            depth < 0
        });
        end.unwrap_or_else(|| self.len())
    }

    /// Where the text has the tokens of `printed`. A print that is found means what its source did.
    pub(crate) fn find(&self, printed: &str) -> Vec<Range<usize>> {
        let Ok(wanted) = Self::new(printed, self.dialect) else {
            return Vec::new();
        };
        let is_match = |start: &usize| {
            let mut pairs = wanted.lexemes.iter().zip(*start..);
            pairs.all(|(lexeme, index)| is_same_token(&lexeme.token, self.token(index)))
        };
        let starts = (0..self.len()).filter(is_match);
        starts.map(|start| start..start + wanted.len()).collect()
    }

    /// The author's spelling of what the parser prints as `printed`.
    pub(crate) fn excerpt(&self, printed: &str) -> Option<Self> {
        Some(self.slice(self.find(printed).pop()?))
    }

    pub(crate) fn slice(&self, range: Range<usize>) -> Self {
        Self {
            dialect: self.dialect,
            lexemes: self.lexemes[range].to_vec(),
        }
    }

    /// Prints the text. `placeholder` receives the index of each input, and its token's position.
    pub(crate) fn render(&self, mut placeholder: impl FnMut(usize, usize) -> String) -> String {
        let mut sql = String::new();
        for (position, lexeme) in self.lexemes.iter().enumerate() {
            if position > 0 {
                sql += lexeme.separator;
            }
            match self.input(position) {
                Some(input) => sql += &placeholder(input, position),
                None => sql += &lexeme.spelling,
            }
        }
        sql
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(|input, _| format!("${input}")))
    }
}

/// What stands for the white space and comments that are `skipped` before `spelling`.
fn separator(last: Option<&Lexeme>, skipped: &str, spelling: &str) -> &'static str {
    // Postgres joins two strings that a line break separates.
    let is_continuation =
        spelling.starts_with('\'') && last.is_some_and(|last| last.spelling.ends_with('\''));
    match skipped {
        "" => "",
        space if is_continuation && space.contains('\n') => "\n",
        _ => " ",
    }
}

/// The value of a string token.
pub(crate) fn string_value(quoted: &str, dialect: Dialect) -> String {
    match dialect {
        Dialect::Mysql => mysql::unescape(quoted, '\''),
        Dialect::Postgres | Dialect::Sqlite => quoted.replace("''", "'"),
    }
}

/// The literal that has this `value`.
pub(crate) fn string_literal(value: &str, dialect: Dialect) -> String {
    match dialect {
        Dialect::Mysql => format!("'{}'", mysql::escape(value)),
        Dialect::Postgres | Dialect::Sqlite => format!("'{}'", value.replace('\'', "''")),
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The position of a `<+` at the end of `lexemes`.
fn split_operator(lexemes: &[Lexeme]) -> Option<usize> {
    let [first, second] = lexemes.last_chunk()?;
    let is_split = first.token == Token::Lt && second.token == Token::Plus;
    (is_split && second.separator.is_empty()).then(|| lexemes.len() - 2)
}

pub(crate) fn input_index(placeholder: &str) -> Option<usize> {
    placeholder.strip_prefix('$')?.parse().ok()
}

pub(crate) fn grammar(dialect: Dialect) -> &'static dyn dialect::Dialect {
    match dialect {
        Dialect::Mysql => &MySqlDialect {},
        Dialect::Sqlite => &SQLiteDialect {},
        Dialect::Postgres => &PostgreSqlDialect {},
    }
}

/// Numbers lines and columns as the tokenizer does.
fn locate(sql: &str) -> impl Iterator<Item = (Location, char)> {
    sql.split_inclusive('\n').zip(1..).flat_map(|(text, line)| {
        (1..)
            .map(move |column| Location { line, column })
            .zip(text.chars())
    })
}

fn is_same_token(printed: &Token, written: &Token) -> bool {
    match (printed, written) {
        (Token::Word(printed), Token::Word(written)) if printed.quote_style.is_none() => {
            written.quote_style.is_none() && printed.value.eq_ignore_ascii_case(&written.value)
        }
        (Token::Eq, Token::DoubleEq) => true,
        _ => printed == written,
    }
}
