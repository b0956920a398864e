//! What a back end wants said on a stream of its own when nothing else is.

use std::time::Duration;

use bytes::Bytes;

/// When a keep-alive is said.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Rhythm {
    /// After a silence.
    Idle,
    /// All the time.
    Interval,
}

/// What a back end wants said on a stream when nothing else is.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeepAlive {
    /// The bytes.
    pub content: Bytes,
    /// How long after the last word, or the last of these.
    pub after: Duration,
    /// When it is said.
    pub rhythm: Rhythm,
}

impl KeepAlive {
    /// How long a GRIP keep-alive waits if it doesn't say.
    pub const AFTER_DEFAULT: Duration = Duration::from_secs(55);

    /// The shortest time that counts.
    pub const AFTER_MIN: Duration = Duration::from_secs(1);
}

/// Reads the escapes of GRIP's `format=cstring`: `\\`, `\r`, `\n`, `\t` and `\xHH`.
pub(crate) fn unescape(text: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text.iter().copied();
    while let Some(byte) = rest.next() {
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        out.push(match rest.next()? {
            b'\\' => b'\\',
            b'"' => b'"',
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'x' => 16 * hex(rest.next()?)? + hex(rest.next()?)?,
            _ => return None,
        });
    }
    Some(out)
}

fn hex(digit: u8) -> Option<u8> {
    char::from(digit).to_digit(16)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_read_and_others_refused() {
        let read = |text: &str| unescape(text.as_bytes());
        assert_eq!(read(r":ka\n\n").as_deref(), Some(&b":ka\n\n"[..]));
        assert_eq!(read(r"\x00\xfF\\n").as_deref(), Some(&b"\0\xff\\n"[..]));
        for bad in [r"\", r"\q", r"\x1", r"\xg0"] {
            assert_eq!(read(bad), None, "{bad}");
        }
    }
}
