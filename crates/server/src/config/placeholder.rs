//! Finds a reference to a variable, such as `${NAME}`, in place of a secret.
//!
//! Tidings expands no variables, so the reference would be the secret, and anyone could guess it.

/// Says which variable to set, if a placeholder is the whole `secret`, one of its words or list
/// items, or a part of its URL. It does not quote the value, which could be a real secret.
pub(super) fn problem(secret: &str, variable: &str) -> Option<String> {
    let delimiters = match secret.contains("://") {
        true => " \r\n,:@/?&=",
        false => " \r\n,",
    };
    let secret = secret.trim_start_matches("base64:");
    let mut parts = secret.split(|character| delimiters.contains(character));
    parts.any(is_placeholder).then(|| {
        format!(
            "it has a placeholder like `${{NAME}}`, which is not expanded; set {variable} to the \
             whole real value"
        )
    })
}

/// True for `${name}`, `${name:-default}`, Kubernetes' `$(name)`, and `$NAME`. The last needs upper
/// case, because people choose passwords such as `$ecret`.
fn is_placeholder(text: &str) -> bool {
    let Some(reference) = text.strip_prefix('$') else {
        return false;
    };
    match reference.strip_prefix(['{', '(']) {
        Some(rest) => {
            let name = rest.split(':').next().unwrap_or_default();
            is_name(name.trim_end_matches(['}', ')']))
        }
        None => is_name(reference) && !reference.contains(char::is_lowercase),
    }
}

fn is_name(text: &str) -> bool {
    let is_valid = |character: char| character.is_ascii_alphanumeric() || character == '_';
    text.starts_with(|first: char| !first.is_ascii_digit()) && text.chars().all(is_valid)
}
