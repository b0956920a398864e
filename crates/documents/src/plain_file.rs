//! Checks on plain files that are to become documents.

use std::path::Path;

/// The extensions that Jekyll and Hugo read as Markdown.
const EXTENSIONS: [&str; 6] = ["md", "markdown", "mdown", "mkd", "mkdn", "mkdown"];

/// Returns true if `file` has a Markdown extension, in any case.
pub fn is_markdown(file: &Path) -> bool {
    let extension = file.extension().unwrap_or_default();
    EXTENSIONS
        .iter()
        .any(|known| extension.eq_ignore_ascii_case(known))
}

/// Describes the first byte of `body` that is not valid UTF-8, if there is one.
pub fn describe_invalid_utf8(body: &[u8]) -> Option<String> {
    let (valid, rest) = body.split_at(std::str::from_utf8(body).err()?.valid_up_to());
    let line = 1 + valid.iter().filter(|byte| **byte == b'\n').count();
    Some(format!(
        "invalid byte {:#04x} on line {line}",
        rest.first()?
    ))
}
