//! Finds requests that two servers could read in two ways, and has them refused.
//!
//! Of a length beside `Transfer-Encoding` the library keeps the latter and answers. Whoever stands
//! before us may have gone by the length, and take the end of one request for the next. So
//! the bytes of a connection are followed from head to head, and the end of such a head is spoilt:
//! the library then refuses it like every other that it can't read. Two differing lengths and every
//! other fault of framing it refuses itself.
//!
//! Bodies are passed over by their framing. Behind a request that may leave HTTP nothing is looked
//! at, since what follows may be another protocol's; there the library's own way has to do.

use memchr::memchr;

/// What stands in place of the end of a head that is refused: no head may hold it.
const SPOILT: u8 = 0;

/// Follows what one client sends.
#[derive(Debug, Default)]
pub(crate) struct Guard {
    place: Place,
    head: Head,
    /// The beginning of a line whose end has not come. The library bounds its length.
    line: Vec<u8>,
    is_spoilt: bool,
    /// The number of complete heads.
    heads: u64,
}

/// Where the next byte belongs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Place {
    #[default]
    Head,
    /// To a body of which so much is left.
    Body(u64),
    /// To the line that begins a chunk.
    Size,
    /// To a chunk of which so much is left, its own end included.
    Chunk(u64),
    Trailers,
    /// To what nobody here has to read.
    Beyond,
}

/// What the lines of a head said so far.
#[derive(Clone, Copy, Debug, Default)]
struct Head {
    is_begun: bool,
    length: Option<u64>,
    is_coded: bool,
    may_leave: bool,
}

impl Guard {
    /// True once a head was spoilt.
    pub(crate) const fn is_spoilt(&self) -> bool {
        self.is_spoilt
    }

    /// The index of the head that is incomplete, if any. The first is awaited from the start.
    pub(crate) fn pending_head(&self) -> Option<u64> {
        let has_started = self.heads == 0 || self.head.is_begun || !self.line.is_empty();
        (self.place == Place::Head && has_started).then_some(self.heads)
    }

    /// Follows the next bytes and spoils the end of an ambiguous head among them.
    pub(crate) fn look(&mut self, bytes: &mut [u8]) {
        let mut at = 0;
        while at < bytes.len() {
            let rest = &bytes[at..];
            at += match &mut self.place {
                Place::Beyond => return,
                Place::Body(left) | Place::Chunk(left) => {
                    let len =
                        usize::try_from(*left).map_or(rest.len(), |left| left.min(rest.len()));
                    *left -= len as u64;
                    if *left == 0 {
                        self.place = match self.place {
                            Place::Chunk(_) => Place::Size,
                            _ => Place::Head,
                        };
                    }
                    len
                }
                Place::Head | Place::Size | Place::Trailers => match memchr(b'\n', rest) {
                    None => {
                        self.line.extend_from_slice(rest);
                        rest.len()
                    }
                    Some(end) if self.line.is_empty() => {
                        self.read(&rest[..end]);
                        end + 1
                    }
                    Some(end) => {
                        let mut line = std::mem::take(&mut self.line);
                        line.extend_from_slice(&rest[..end]);
                        self.read(&line);
                        end + 1
                    }
                },
            };
            if self.is_spoilt {
                bytes[at - 1] = SPOILT;
                return;
            }
        }
    }

    /// Reads a line without its end.
    fn read(&mut self, line: &[u8]) {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        match self.place {
            Place::Head if !line.is_empty() => self.head.read(line),
            Place::Head if self.head.is_begun => self.end_head(),
            Place::Size => {
                self.place = match size(line) {
                    Some(0) => Place::Trailers,
                    // Its own end are two bytes more.
                    Some(size) => Place::Chunk(size.saturating_add(2)),
                    None => Place::Beyond,
                }
            }
            Place::Trailers if line.is_empty() => self.place = Place::Head,
            _ => {}
        }
    }

    fn end_head(&mut self) {
        let head = std::mem::take(&mut self.head);
        self.heads += 1;
        self.is_spoilt = head.is_coded && head.length.is_some();
        self.place = match head.length {
            _ if head.may_leave || self.is_spoilt => Place::Beyond,
            _ if head.is_coded => Place::Size,
            Some(length @ 1..) => Place::Body(length),
            _ => Place::Head,
        };
    }
}

impl Head {
    fn read(&mut self, line: &[u8]) {
        if !self.is_begun {
            self.is_begun = true;
            self.may_leave = line.starts_with(b"CONNECT ");
            return;
        }
        let Some(colon) = memchr(b':', line) else {
            return;
        };
        let (name, value) = (&line[..colon], line[colon + 1..].trim_ascii());
        if name.eq_ignore_ascii_case(b"content-length") {
            // What is no number the library refuses.
            let length = std::str::from_utf8(value).ok();
            self.length = Some(length.and_then(|length| length.parse().ok()).unwrap_or(0));
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") {
            self.is_coded = true;
        } else if name.eq_ignore_ascii_case(b"upgrade") {
            self.may_leave = true;
        }
    }
}

/// The size that a chunk's first line says.
fn size(line: &[u8]) -> Option<u64> {
    let end = line.iter().position(|byte| !byte.is_ascii_hexdigit());
    let digits = std::str::from_utf8(&line[..end.unwrap_or(line.len())]).ok()?;
    u64::from_str_radix(digits, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What comes out when `text` comes in pieces of `len` bytes.
    fn looked_at(text: &str, len: usize) -> Vec<u8> {
        let mut guard = Guard::default();
        let mut bytes = text.as_bytes().to_vec();
        bytes.chunks_mut(len).for_each(|piece| guard.look(piece));
        bytes
    }

    const AMBIGUOUS: &str =
        "POST / HTTP/1.1\r\nContent-Length: 3\r\nTRANSFER-encoding:chunked\r\n\r\n";

    #[test]
    fn an_ambiguous_head_is_spoilt_wherever_it_stands_and_nothing_else_is() {
        let in_chunks = format!(
            "\r\nPOST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{:X};a=b\r\n{AMBIGUOUS}\r\n\
             0\r\nX: Content-Length\r\n\r\n",
            AMBIGUOUS.len()
        );
        let by_length = format!(
            "PUT / HTTP/1.1\r\ncontent-length: {}\r\n\r\n{AMBIGUOUS}",
            AMBIGUOUS.len()
        );
        let before = in_chunks + &by_length + "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
        let leaving = "GET / HTTP/1.1\r\nUpgrade: websocket\r\n\r\n";
        for len in [1, 2, 3, 7, 64, 4_096] {
            let harmless = format!("{before}{leaving}{AMBIGUOUS}");
            assert_eq!(looked_at(&harmless, len), harmless.as_bytes(), "{len}");
            let spoilt = looked_at(&format!("{before}{AMBIGUOUS}"), len);
            let (last, rest) = spoilt.split_last().unwrap();
            assert_eq!(*last, SPOILT, "{len}");
            assert!(!rest.contains(&SPOILT), "{len}");
        }
    }
}
