//! Rewrites the values that are valid JSON, but make a common parser reject the whole body.
//!
//! | Value | Rejected by | Becomes |
//! |---|---|---|
//! | `"cut \ud83d"` | PHP, Rust | `"cut \ufffd"` |
//! | `{"\u0000a":1}` | PHP, for objects | `{"\ufffda":1}` |
//! | `[[1]]`, far inside | .NET, Ruby, Rust, PHP | `"[[1]]"` |
//! | `1e999`, or thousands of digits | Go, Rust, Java, Python | `"1e999"` |
//!
//! A database stores all of these in a JSON column.

use std::borrow::Cow;

use serde_json::json;

/// .NET reads 64 levels, which is the smallest common limit. The body and `data` are two of them.
const DEPTH_MAX: usize = 62;

/// The limit of Jackson. Python's is 4,300 digits.
const NUMBER_LEN_MAX: usize = 1000;

const REPLACEMENT: &str = r"\ufffd";
const ESCAPE_LEN: usize = REPLACEMENT.len();

/// Takes the JSON object of an item. If anything is rewritten, it gains `"altered":true`.
pub(crate) fn portable(item: String) -> String {
    let mut output = String::new();
    let mut copied = 0;
    let mut depth = 0_usize;
    let mut start = 0;
    while let Some(byte) = item.as_bytes().get(start) {
        let rest = &item[start..];
        let (len, replacement) = match byte {
            b'[' | b'{' if depth == DEPTH_MAX => {
                let len = container_len(rest);
                (len, Some(json!(rest[..len]).to_string()))
            }
            b'[' | b'{' => {
                depth += 1;
                (1, None)
            }
            b']' | b'}' => {
                depth = depth.saturating_sub(1);
                (1, None)
            }
            b'"' => {
                let (string, after) = rest.split_at(string_len(rest));
                let is_key = after.trim_start().starts_with(':');
                (string.len(), portable_string(string, is_key))
            }
            b'-' | b'0'..=b'9' => {
                let is_part = |byte: &u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
                let number = &rest[..rest.bytes().take_while(is_part).count()];
                let is_readable =
                    number.len() <= NUMBER_LEN_MAX && number.parse().is_ok_and(f64::is_finite);
                let quoted = (!is_readable).then(|| json!(number).to_string());
                (number.len(), quoted)
            }
            _ => (rest.ceil_char_boundary(1), None),
        };
        if let Some(replacement) = replacement {
            output.extend([&item[copied..start], &replacement]);
            copied = start + len;
        }
        start += len;
    }
    if copied == 0 {
        return item;
    }
    output.push_str(&item[copied..]);
    output.replacen('{', r#"{"altered":true,"#, 1)
}

/// The length of the string that `json` starts with, including its quotes.
fn string_len(json: &str) -> usize {
    let mut bytes = json.bytes().enumerate().skip(1);
    while let Some((index, byte)) = bytes.next() {
        match byte {
            b'"' => return index + 1,
            b'\\' => drop(bytes.next()),
            _ => {}
        }
    }
    json.len()
}

/// The length of the array or object that `json` starts with.
fn container_len(json: &str) -> usize {
    let mut depth = 0_usize;
    let mut len = 0;
    while let Some(byte) = json.as_bytes().get(len) {
        match byte {
            b'"' => len += string_len(&json[len..]) - 1,
            b'[' | b'{' => depth += 1,
            b']' | b'}' if depth == 1 => return len + 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        len += 1;
    }
    json.len()
}

/// Returns `None` if `string`, with its quotes and escapes, can stay as it is.
fn portable_string(string: &str, is_key: bool) -> Option<String> {
    let unit_at = |index: usize| {
        let digits = string.get(index..index + ESCAPE_LEN)?.strip_prefix(r"\u")?;
        u16::from_str_radix(digits, 16).ok()
    };
    let mut output = Cow::Borrowed(string);
    let mut index = 0;
    while let Some(offset) = string.get(index..).and_then(|rest| rest.find('\\')) {
        index += offset;
        let (len, is_readable) = match (unit_at(index), unit_at(index + ESCAPE_LEN)) {
            (Some(0xD800..0xDC00), Some(0xDC00..0xE000)) => (2 * ESCAPE_LEN, true),
            (Some(0xD800..0xE000), _) => (ESCAPE_LEN, false),
            (Some(0), _) if is_key && index == 1 => (ESCAPE_LEN, false),
            _ => (2, true),
        };
        if !is_readable {
            let range = index..index + len;
            output.to_mut().replace_range(range, REPLACEMENT);
        }
        index += len;
    }
    match output {
        Cow::Borrowed(_) => None,
        Cow::Owned(rewritten) => Some(rewritten),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(value: &str) -> String {
        format!(r#"{{"v":{value}}}"#)
    }

    fn nested(levels: usize, value: &str) -> String {
        format!("{}{value}{}", "[".repeat(levels), "]".repeat(levels))
    }

    #[test]
    fn a_value_that_every_parser_reads_stays_as_it_is() {
        for value in [
            r#""\ud83d\uDE00 \\ud83d é \u0000 \" 1e999 [""#,
            r#"["\u0000",{"a\u0000":true}]"#,
            "[2.50,-1e308,1e-999,12345678901234567890123]",
            &nested(DEPTH_MAX - 1, "1"),
        ] {
            assert_eq!(portable(item(value)), item(value));
        }
    }

    #[test]
    fn any_other_is_rewritten_and_its_item_is_marked() {
        let digits = format!("0.{}", "1".repeat(NUMBER_LEN_MAX));
        for (value, expected) in [
            (r#""cut \ud83d""#, r#""cut \ufffd""#),
            (
                r#""\ude00\ud83d\ud83d\ude00""#,
                r#""\ufffd\ufffd\ud83d\ude00""#,
            ),
            (
                r#"{"\u0000a" :1,"\ud83d":2}"#,
                r#"{"\ufffda" :1,"\ufffd":2}"#,
            ),
            ("[-1E+999,2]", r#"["-1E+999",2]"#),
            (&digits, &format!("\"{digits}\"")),
            (
                &nested(DEPTH_MAX - 1, r#"[{"é]":"\ud83d"}],1"#),
                &nested(DEPTH_MAX - 1, r#""[{\"é]\":\"\\ud83d\"}]",1"#),
            ),
        ] {
            let expected = format!(r#"{{"altered":true,"v":{expected}}}"#);
            assert_eq!(portable(item(value)), expected);
        }
    }
}
