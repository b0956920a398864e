//! Reads the text form of a Postgres array, in which drivers such as Rails's send a list.

use serde_json::Value as Json;

/// The elements of `{1,NULL,"a \"b\""}`, as strings or null. Returns `None` for a form that drivers
/// do not write, such as several dimensions, bounds or padding.
pub(crate) fn elements(text: &str) -> Option<Vec<Json>> {
    let mut rest = text.strip_prefix('{')?.strip_suffix('}')?;
    let mut elements = Vec::new();
    while !rest.is_empty() {
        if !elements.is_empty() {
            rest = rest.strip_prefix(',')?;
        }
        let (element, after) = rest.strip_prefix('"').map_or_else(|| bare(rest), quoted)?;
        elements.push(element);
        rest = after;
    }
    Some(elements)
}

/// Returns an element without quotes, and what follows it.
fn bare(text: &str) -> Option<(Json, &str)> {
    let (word, rest) = text.split_at(text.find(',').unwrap_or(text.len()));
    // An array of boxes has another delimiter, and commas within parentheses.
    if word.is_empty() || word.trim() != word || word.contains(['{', '}', '"', '\\', '(', ';']) {
        return None;
    }
    let is_null = word.eq_ignore_ascii_case("null");
    Some((if is_null { Json::Null } else { word.into() }, rest))
}

/// Returns the element that `text` continues after its opening quote, and what follows it.
fn quoted(text: &str) -> Option<(Json, &str)> {
    let mut element = String::new();
    let mut characters = text.chars();
    loop {
        match characters.next()? {
            '"' => return Some((element.into(), characters.as_str())),
            '\\' => element.push(characters.next()?),
            character => element.push(character),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::convert::array_literal;

    #[test]
    fn only_flat_arrays_without_padding_are_read() {
        let parsed = elements(r#"{1,null,"NULL","a \"b\", \\",é x}"#);
        let expected = json!(["1", null, "NULL", r#"a "b", \"#, "é x"]);
        assert_eq!(parsed.map(Json::from), Some(expected));
        for text in ["{{1}}", "[1:1]={1}", "{ 1}", "{1,}", "{(1,2),(3,4)}", "1"] {
            assert_eq!(elements(text), None, "{text}");
        }
    }

    #[test]
    fn every_short_text_is_refused_or_survives_printing() {
        let alphabet = ['{', '}', ',', '"', '\\', ' ', 'é'];
        let mut contents = vec![String::new()];
        let mut accepted = 0;
        for _length in 0..5 {
            let extend = |start: &String| alphabet.map(|last| format!("{start}{last}"));
            contents = contents.iter().flat_map(extend).collect();
            let texts = contents.iter().map(|content| format!("{{{content}}}"));
            for parsed in texts.filter_map(|text| elements(&text)) {
                let printed = array_literal(&parsed.clone().into());
                assert_eq!(elements(&printed), Some(parsed));
                accepted += 1;
            }
        }
        assert!(accepted > 100, "{accepted}");
    }
}
