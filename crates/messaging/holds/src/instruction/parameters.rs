//! Lists of values with parameters, as the fields of GRIP are written: `a; b=c, "d,e"; f="g;h"`.

/// One value with its parameters, not unquoted yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Element<'a> {
    pub(super) value: &'a str,
    parameters: Vec<&'a str>,
}

impl Element<'_> {
    /// The parameters with their names in lower case and their values unquoted.
    pub(super) fn parameters(&self) -> impl Iterator<Item = (String, String)> {
        self.parameters.iter().map(|parameter| {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            (name.trim().to_ascii_lowercase(), unquote(value))
        })
    }
}

/// The elements of a comma list; empty ones don't count.
pub(super) fn list(text: &str) -> impl Iterator<Item = Element<'_>> {
    split(text, b',')
        .map(element)
        .filter(|element| !element.value.is_empty())
}

/// The names of a comma list; one with a comma in it stands in quotes.
pub(super) fn names(text: &str) -> impl Iterator<Item = String> {
    split(text, b',')
        .map(unquote)
        .filter(|name| !name.is_empty())
}

/// One value with its parameters.
pub(super) fn element(text: &str) -> Element<'_> {
    let mut parts = split(text, b';');
    Element {
        value: parts.next().unwrap_or_default(),
        parameters: parts.filter(|part| !part.is_empty()).collect(),
    }
}

/// The text that `text` stands for: without quotes and their escapes, if it has any.
pub(super) fn unquote(text: &str) -> String {
    let text = text.trim();
    let quoted = text
        .strip_prefix('"')
        .and_then(|text| text.strip_suffix('"'));
    let Some(quoted) = quoted else {
        return text.to_owned();
    };
    let mut out = String::with_capacity(quoted.len());
    let mut rest = quoted.chars();
    while let Some(char) = rest.next() {
        out.extend(if char == '\\' {
            rest.next()
        } else {
            Some(char)
        });
    }
    out
}

/// The trimmed parts of `text` between separators that stand outside of quotes and `<>`.
fn split(text: &str, separator: u8) -> impl Iterator<Item = &str> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let text = rest?;
        let Some(end) = find(text.as_bytes(), separator) else {
            return rest.take().map(str::trim);
        };
        rest = Some(&text[end + 1..]);
        Some(text[..end].trim())
    })
}

fn find(text: &[u8], separator: u8) -> Option<usize> {
    let mut closes = None;
    let mut is_escaped = false;
    text.iter().position(|byte| {
        match (closes, byte) {
            (Some(_), _) if is_escaped => is_escaped = false,
            (Some(b'"'), b'\\') => is_escaped = true,
            (Some(end), byte) if end == *byte => closes = None,
            (Some(_), _) => {}
            (None, b'"') => closes = Some(b'"'),
            (None, b'<') => closes = Some(b'>'),
            (None, byte) => return *byte == separator,
        }
        false
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_in_quotes_and_angles_are_text() {
        let read: Vec<_> = list(r#" a; Prev-Id="1,\"2;" ,, </x?a=1,2;3>; rel=next, b"#).collect();
        let values: Vec<_> = read.iter().map(|element| element.value).collect();
        assert_eq!(values, ["a", "</x?a=1,2;3>", "b"]);
        let parameters: Vec<_> = read[0].parameters().collect();
        assert_eq!(parameters, [("prev-id".to_owned(), "1,\"2;".to_owned())]);
    }
}
