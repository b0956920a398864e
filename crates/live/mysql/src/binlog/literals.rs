//! Removes the strings and comments of a logged statement, which can hold passwords.
//!
//! ```text
//! alter table a comment 'x' /* y */, rename to b     alter table a comment , rename to b
//! create server s … options (password "x")           unknown: under ANSI_QUOTES, "x" is a name
//! ```

use super::statement::is_word_letter;

/// Returns `None` if the extent of a string can depend on the server, the `sql_mode` or the
/// character set.
pub(super) fn without_literals(mut sql: &str) -> Option<String> {
    let mut kept = String::new();
    while !sql.is_empty() {
        let (len, is_kept) = first_token(sql)?;
        let (token, rest) = sql.split_at(len);
        kept.push_str(if is_kept { token } else { " " });
        sql = rest;
    }
    // In Shift JIS, the second byte of a character can look like a backtick.
    (!kept.contains(char::REPLACEMENT_CHARACTER)).then_some(kept)
}

/// Its length, and whether it is kept.
fn first_token(sql: &str) -> Option<(usize, bool)> {
    let enclosed = |end: &str| Some(sql[end.len()..].find(end)? + 2 * end.len());
    let word = sql.split(|letter| !is_word_letter(letter)).next()?;
    match sql.as_bytes() {
        [b'"', ..] => None,
        // MySQL's `$tag$ … $tag$`.
        [b'$', ..] if word[1..].contains('$') => None,
        [quote @ (b'\'' | b'`'), ..] => {
            let quoted = &sql[..enclosed(&sql[..1])?];
            // A server that skips an executable comment also skips the quotes in it.
            let is_certain = !quoted.ends_with("\\'") && !quoted.contains("*/");
            is_certain.then_some((quoted.len(), *quote == b'`'))
        }
        [b'/', b'*', b'!', ..] | [b'/', b'*', b'm' | b'M', b'!', ..] => Some((2, true)),
        [b'/', b'*', ..] => Some((enclosed("*/")?, false)),
        [b'#', ..] | [b'-', b'-', ..=b' ', ..] => Some((sql.lines().next()?.len(), false)),
        _ if word.is_empty() => Some((sql.chars().next()?.len_utf8(), true)),
        _ => Some((word.len(), !is_binary_string(word))),
    }
}

fn is_binary_string(word: &str) -> bool {
    let has_digits = |prefix, radix| {
        let digits = word.strip_prefix(prefix).unwrap_or_default();
        !digits.is_empty() && digits.chars().all(|digit| digit.is_digit(radix))
    };
    has_digits("0x", 16) || has_digits("0b", 2)
}
