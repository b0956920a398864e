//! Escapes the characters that would control a terminal or change how text around them reads.

/// Escapes a name or a value, so that it stays one field of one line.
pub fn printable(text: &str) -> String {
    escape(text, |_| false, |c| c.escape_default().to_string())
}

/// Like [`printable`], but keeps line endings and tabs.
pub fn printable_lines(text: &str) -> String {
    let is_layout = |rest: &str| rest.starts_with(['\n', '\t']) || rest.starts_with("\r\n");
    escape(text, is_layout, |c| c.escape_default().to_string())
}

/// Escapes JSON without changing its value.
pub fn printable_json(json: &str) -> String {
    // In valid JSON, these are whitespace between tokens.
    let is_layout = |rest: &str| rest.starts_with(['\n', '\r', '\t']);
    escape(json, is_layout, |c| format!("\\u{:04x}", u32::from(c)))
}

/// Quotes `text` as one argument for a shell, if it needs that.
pub fn shell_word(text: &str) -> String {
    let is_plain = |character: char| character.is_alphanumeric() || "/:._-@".contains(character);
    match text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

fn escape(text: &str, is_layout: fn(&str) -> bool, escaped: fn(char) -> String) -> String {
    let mut shown = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        if is_invisible(character) && !is_layout(&text[at..]) {
            shown.push_str(&escaped(character));
        } else {
            shown.push(character);
        }
    }
    shown
}

/// Control characters, Unicode's `Bidi_Control` set, line separators and zero-width spaces. The
/// joiners are not included, because emoji and several scripts need them.
fn is_invisible(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}'
                | '\u{200b}'
                | '\u{200e}'..='\u{200f}'
                | '\u{2028}'..='\u{202e}'
                | '\u{2066}'..='\u{2069}'
                | '\u{feff}'
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_and_bidi_characters_are_escaped() {
        let text = "a\tb\u{1b}[2J\u{202e}\r\n\r\u{9b}é👩\u{200d}🔬";
        let escaped = "\\u{1b}[2J\\u{202e}";
        let end = "\\r\\u{9b}é👩\u{200d}🔬";
        assert_eq!(printable(text), format!("a\\tb{escaped}\\r\\n{end}"));
        assert_eq!(printable_lines(text), format!("a\tb{escaped}\r\n{end}"));
        let json = printable_json(&serde_json::to_string(text).unwrap());
        assert!(!json.contains(is_invisible), "{json}");
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
    }
}
