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

/// Returns `UTF-16LE` or `UTF-16BE` if `body` looks like that without a byte order mark.
///
/// Such a file can be valid UTF-8, with a NUL beside each ASCII character. Spaces and line ends are
/// ASCII in any script, so a small share of them suffices. A stray NUL in UTF-8 text does not.
pub fn detect_utf16(body: &[u8]) -> Option<&'static str> {
    const UNITS_PER_ASCII_MAX: usize = 32;
    let (units, rest) = body.as_chunks::<2>();
    if !rest.is_empty() || !body.contains(&0) {
        return None;
    }
    let count_ascii = |decode: fn([u8; 2]) -> u16| {
        let decoded = units.iter().copied().map(decode);
        decoded
            .filter(|unit| matches!(unit, 9..=13 | 32..=126))
            .count()
    };
    let little = (count_ascii(u16::from_le_bytes), "UTF-16LE");
    let big = (count_ascii(u16::from_be_bytes), "UTF-16BE");
    let (count, encoding) = little.max(big);
    (count >= 2 && count * UNITS_PER_ASCII_MAX >= units.len()).then_some(encoding)
}
