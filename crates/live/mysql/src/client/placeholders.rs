//! Turns the numbered parameters of our plans into MySQL's positional ones.

/// Returns the statement with `?`, and the index of the value for each of them.
///
/// `a = ?2 or b = ?1 or c = ?2` becomes `a = ? or b = ? or c = ?`, with `[1, 0, 1]`. The statement
/// has no comments.
pub(super) fn expand(sql: &str) -> (String, Vec<usize>) {
    let mut expanded = String::with_capacity(sql.len());
    let mut indexes = Vec::new();
    let mut open_quote = None;
    let mut letters = sql.chars().peekable();
    while let Some(letter) = letters.next() {
        expanded.push(letter);
        match (open_quote, letter) {
            (Some('\'' | '"'), '\\') => expanded.extend(letters.next()),
            (Some(quote), _) if letter == quote => open_quote = None,
            (None, '\'' | '"' | '`') => open_quote = Some(letter),
            (None, '?') => {
                let digits = std::iter::from_fn(|| letters.next_if(char::is_ascii_digit));
                let number = String::from_iter(digits).parse::<usize>();
                indexes.push(number.map_or(indexes.len(), |number| number.saturating_sub(1)));
            }
            _ => {}
        }
    }
    (expanded, indexes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_can_repeat_in_any_order() {
        let (sql, indexes) = expand("select ?2, ?1 where a in (?12,?2)");
        assert_eq!(sql, "select ?, ? where a in (?,?)");
        assert_eq!(indexes, [1, 0, 11, 1]);
    }

    #[test]
    fn strings_and_names_are_left_alone() {
        let (sql, indexes) = expand(r#"select '?1\'?2''?3', "?4\\", `?5\`, ?6"#);
        assert_eq!(sql, r#"select '?1\'?2''?3', "?4\\", `?5\`, ?"#);
        assert_eq!(indexes, [5]);
    }
}
