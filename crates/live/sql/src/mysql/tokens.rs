//! Corrects the tokens that sqlparser would read otherwise than the server. The database still gets
//! the author's spelling.
//!
//! | text | token | because |
//! |---|---|---|
//! | `"a"` | `'a'` | both are strings |
//! | `_binary'a'` | `x'61'` | both are bytes |
//! | `a \|\| b`, `a && b` | `OR`, `AND` | they are synonyms |
//! | `BINARY a = b OR c` | `~` | it binds as tightly, and sqlparser's would take in `OR c` |
//! | `/*! a */` | [`EXECUTABLE_COMMENT`] | the server's version decides whether it runs |
//! | `SELECT /*! STRAIGHT_JOIN */` | `SELECT` | the rows are the same either way |

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

use super::functions::is_among;
use crate::text::{Lexeme, Text, hex, input_index};

/// Stands for a comment that the server may execute. No parser accepts it.
pub(crate) const EXECUTABLE_COMMENT: Token = Token::Char('!');

/// The options of SELECT that only tell the server how to run it.
const HINTS: &str = "high_priority|sql_big_result|sql_buffer_result|sql_cache|sql_no_cache|\
    sql_small_result|straight_join";

/// Keeps sqlparser from expanding them. Every character stays in its place.
pub(crate) fn hide_executable_comments(sql: &str) -> String {
    sql.replace("/*!", "/*?")
}

/// Of the optimizer's hints, only `SET_VAR` can change a result.
pub(crate) fn is_executable(comment: &str) -> bool {
    comment.starts_with("/*!")
        || comment.starts_with("/*M!")
        || comment.starts_with("/*+") && comment.to_ascii_lowercase().contains("set_var")
}

pub(crate) fn normalize(text: &mut Text) {
    remove_hint_comments(text);
    for position in 0..text.len() {
        if let Some(token) = corrected(text, position) {
            text.lexemes[position].token = token;
        }
        // Otherwise the space before an edit could turn `1--?` into a comment.
        if text.follows(position, "-") && text.is(position, "-") {
            text.lexemes[position].separator = " ";
        }
    }
    text.lexemes.dedup_by(|next, first| {
        let Some(digits) = introduced_bytes(first, next) else {
            return false;
        };
        first.token = Token::HexStringLiteral(digits);
        first.spelling = format!("{}{}{}", first.spelling, next.separator, next.spelling);
        true
    });
}

/// Elsewhere than after SELECT, `STRAIGHT_JOIN` joins a table.
fn remove_hint_comments(text: &mut Text) {
    let mut follows_hint = false;
    let mut follows_select = false;
    text.lexemes.retain_mut(|lexeme| {
        if follows_hint {
            lexeme.separator = " ";
        }
        follows_hint = follows_select && is_hint_comment(&lexeme.spelling);
        follows_select = follows_hint
            || lexeme.spelling.eq_ignore_ascii_case("select")
            || follows_select && lexeme.spelling.eq_ignore_ascii_case("distinct");
        !follows_hint
    });
}

/// True for `/*!40001 SQL_NO_CACHE */`.
fn is_hint_comment(spelling: &str) -> bool {
    const VERSION_LEN: usize = 5;
    let Some(body) = spelling.strip_prefix("/*!") else {
        return false;
    };
    let code = match body.split_at_checked(VERSION_LEN) {
        Some((version, code)) if version.bytes().all(|digit| digit.is_ascii_digit()) => code,
        _ => body,
    };
    let mut words = code.trim_end_matches("*/").split_ascii_whitespace();
    words.all(|word| is_among(&word.to_ascii_lowercase(), HINTS))
}

fn corrected(text: &Text, position: usize) -> Option<Token> {
    let Lexeme {
        token, spelling, ..
    } = &text.lexemes[position];
    // The token itself can come from a text whose comments were hidden.
    let string = |quote| {
        let value = unescape(&spelling[1..spelling.len() - 1], quote);
        Token::SingleQuotedString(escape(&value))
    };
    Some(match token {
        Token::SingleQuotedString(_) => string('\''),
        Token::DoubleQuotedString(_) => string('"'),
        Token::StringConcat => Token::make_keyword("OR"),
        Token::Overlap => Token::make_keyword("AND"),
        Token::Word(_) if input_index(spelling).is_some() => Token::Placeholder(spelling.clone()),
        Token::Word(_) if text.is_keyword(position, "binary") && !text.is(position + 1, ")") => {
            Token::Tilde
        }
        // Like `CURRENT_TIMESTAMP`, these need no brackets.
        Token::Word(word) if text.is_keyword(position, "utc_date|utc_time|utc_timestamp") => {
            let mut word = word.clone();
            word.keyword = Keyword::CURRENT_TIMESTAMP;
            Token::Word(word)
        }
        _ => return None,
    })
}

/// The hexadecimal digits of `_binary'…'`. Beyond ASCII, the recorder may have replaced a byte.
fn introduced_bytes(introducer: &Lexeme, literal: &Lexeme) -> Option<String> {
    match &literal.token {
        _ if !introducer.spelling.eq_ignore_ascii_case("_binary") => None,
        Token::HexStringLiteral(digits) => Some(digits.clone()),
        Token::SingleQuotedString(quoted) if quoted.is_ascii() => {
            Some(hex(unescape(quoted, '\'').as_bytes()))
        }
        _ => None,
    }
}

/// The value of a string that is written between two `quote`s.
pub(crate) fn unescape(quoted: &str, quote: char) -> String {
    let mut value = String::new();
    let mut letters = quoted.chars();
    while let Some(letter) = letters.next() {
        if letter != '\\' && letter != quote {
            value.push(letter);
            continue;
        }
        match letters.next().unwrap_or(letter) {
            '0' => value.push('\0'),
            'b' => value.push('\u{8}'),
            'n' => value.push('\n'),
            'r' => value.push('\r'),
            't' => value.push('\t'),
            'Z' => value.push('\u{1a}'),
            // These keep their backslash, for LIKE.
            wildcard @ ('%' | '_') => value.extend(['\\', wildcard]),
            other => value.push(other),
        }
    }
    value
}

/// How `value` is written between single quotes.
pub(crate) fn escape(value: &str) -> String {
    value
        .replace('\\', "\\\\")
        .replace('\0', "\\0")
        .replace('\'', "''")
}
