//! Reads `proxy.grip_key` as Pushpin reads `sig_key`.

use anyhow::Context;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

/// Returns the bytes of the key. Blocks on the disk.
pub(super) fn decode(text: &str) -> anyhow::Result<Vec<u8>> {
    let key = match text.split_once(':') {
        Some(("base64", encoded)) => {
            let decoded = STANDARD_NO_PAD.decode(encoded.trim().trim_end_matches('='));
            decoded
                .ok()
                .context("`base64:` is not followed by base64")?
        }
        Some(("file", path)) => {
            let contents = std::fs::read_to_string(path).context("cannot read its `file:`")?;
            from_hex(contents.trim_start_matches('\u{feff}')).context(
                "its `file:` must contain a secret in hexadecimal; PEM keys are not supported",
            )?
        }
        _ => text.into(),
    };
    anyhow::ensure!(!key.is_empty(), "the decoded key is empty");
    Ok(key)
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.chars().filter(|it| !it.is_whitespace());
    let digits: Vec<u32> = digits.map(|it| it.to_digit(16)).collect::<Option<_>>()?;
    let byte = |pair: &[u32]| u8::try_from(pair[0] * 16 + pair.get(1)?).ok();
    digits.chunks(2).map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_are_decoded_and_never_become_part_of_the_key() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, contents: &str| {
            std::fs::write(dir.path().join(name), contents).unwrap();
            format!("file:{}", dir.path().join(name).display())
        };
        let hex = file("hex", "\u{feff}00Ff\r\n6b65\r\n");
        for text in ["base64:AP9rZQ==", "base64:AP9rZQ", &hex] {
            assert_eq!(decode(text).unwrap(), b"\0\xffke", "{text}");
        }
        let files = [
            file("odd", "abc"),
            file("empty", ""),
            file("pem", "-----BEGIN"),
        ];
        let others = ["base64:", "base64:!", "file:"].map(String::from);
        for text in files.iter().chain(&others) {
            assert!(decode(text).is_err(), "{text}");
        }
        assert_eq!(decode("a:b").unwrap(), b"a:b");
    }
}
