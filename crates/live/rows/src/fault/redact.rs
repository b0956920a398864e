//! Removes the values of parameters and rows from a database's message, for the log.
//!
//! Databases put a value in quotation marks or after a colon, or print a number as it is. A name
//! that the statement itself contains is no secret, and stays:
//!
//! | Message | In the log |
//! |---|---|
//! | `relation "hunter2" does not exist` | `relation … does not exist` |
//! | `bad JSON path: 'hunter2'` | `bad JSON path…` |
//! | `no such column: t.title` | the same, if the statement has `t.title` |

use database::Error;

/// Postgres translates its quotation marks too.
const QUOTES: [char; 8] = ['"', '\'', '`', '«', '»', '„', '“', '”'];

/// Describes an error of one of the statements `sql`.
pub fn redact(error: &Error, sql: &[&str]) -> String {
    let (Error::Sql(message) | Error::Constraint(message)) = error else {
        return error.to_string();
    };
    // The Postgres engine starts some messages with `invalid data (SQLSTATE 22012): `.
    let prefix_len = message
        .find("): ")
        .filter(|_| message.starts_with("invalid data (SQLSTATE"))
        .map_or(0, |position| position + "): ".len());
    let (prefix, text) = message.split_at(prefix_len);
    let (before, value, after) = split_at_value(text);
    let name = value.trim_matches(|letter| letter == ':' || letter == ' ' || is_quote(letter));
    let is_public = value.is_empty() || sql.iter().any(|sql| has_name(sql, name));
    let value = if is_public { value } else { "…" };
    let before = without_numbers(before);
    let after = without_numbers(after);
    format!("{prefix}{before}{value}{after}")
}

/// A value can contain quotation marks and colons, so it extends as far as it possibly can.
fn split_at_value(text: &str) -> (&str, &str, &str) {
    let start = text.find(|letter| letter == ':' || is_quote(letter));
    let (before, rest) = text.split_at(start.unwrap_or(text.len()));
    let after = rest.rsplit(is_quote).next().unwrap_or_default();
    if rest.contains(':') || rest.matches(is_quote).count() < 2 {
        return (before, rest, "");
    }
    (before, &rest[..rest.len() - after.len()], after)
}

fn is_quote(letter: char) -> bool {
    QUOTES.contains(&letter)
}

fn has_name(sql: &str, name: &str) -> bool {
    let is_separator = |letter: char| !letter.is_alphanumeric() && letter != '_';
    let is_in_sql = |part| sql.split(is_separator).any(|word| word == part);
    name.split('.').all(is_in_sql)
}

fn without_numbers(text: &str) -> String {
    let is_number = |word: &str| word.contains(|letter: char| letter.is_ascii_digit());
    let words = text.split(' ');
    Vec::from_iter(words.map(|word| if is_number(word) { "…" } else { word })).join(" ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn logged(message: &str) -> String {
        redact(
            &Error::Sql(message.into()),
            &["select t.title from tasks t"],
        )
    }

    #[test]
    fn names_in_the_statement_and_the_reason_remain() {
        for message in [
            "no such column: t.title",
            "relation \"tasks\" does not exist",
            "invalid data (SQLSTATE 22012): division by zero",
            "integer overflow",
        ] {
            assert_eq!(logged(message), message);
        }
        assert_eq!(logged("role \"ann\" is unknown"), "role … is unknown");
        assert_eq!(logged("year 99999 is invalid"), "year … is invalid");
    }

    proptest! {
        #[test]
        fn no_part_of_a_value_remains(value in "(secret|[ :\"'»«]|\\): ){1,8}") {
            for form in ["a \"{}\" b", "a: {}", "a »{}« b", "a '{}': b", "a \"tasks\": {}"] {
                let line = logged(&form.replace("{}", &value));
                prop_assert!(!line.contains("secret"), "{}", line);
            }
        }
    }
}
