//! The body of WebSocket-over-HTTP: `application/websocket-events`.
//!
//! An event is its name and, if it has content, the length in hexadecimal digits; both the line and
//! the content end in CRLF: `TEXT 5\r\nhello\r\n`. Source: the documentation of that protocol, and
//! what GRIP's client libraries write and read.

use bytes::Bytes;
use thiserror::Error;
use wire::websocket::{CONTROL_LEN_MAX, CloseCode};

/// What happened on one side of a socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Binary(Bytes),
    /// The end, with its code.
    Close(CloseCode, Box<str>),
    /// The other side is gone without a word.
    Disconnect,
    Open,
    Ping(Bytes),
    Pong(Bytes),
    Text(Bytes),
}

/// A body that can't be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("invalid WebSocket-over-HTTP events from the backend: {0}")]
pub struct Malformed(&'static str);

impl Event {
    /// The bytes that it says.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Binary(bytes) | Self::Ping(bytes) | Self::Pong(bytes) | Self::Text(bytes) => {
                bytes.len()
            }
            Self::Close(..) | Self::Disconnect | Self::Open => 0,
        }
    }

    /// Appends the event.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let mut write = |name: &str, content: &[u8]| {
            out.extend_from_slice(format!("{name} {:x}\r\n", content.len()).as_bytes());
            out.extend_from_slice(content);
            out.extend_from_slice(b"\r\n");
        };
        match self {
            Self::Binary(bytes) => write("BINARY", bytes),
            // Libraries take two bytes for a code, and anything longer for none.
            Self::Close(code, _) => write("CLOSE", &code.get().to_be_bytes()),
            Self::Disconnect => out.extend_from_slice(b"DISCONNECT\r\n"),
            Self::Open => out.extend_from_slice(b"OPEN\r\n"),
            Self::Ping(bytes) => write("PING", bytes),
            Self::Pong(bytes) => write("PONG", bytes),
            Self::Text(bytes) => write("TEXT", bytes),
        }
    }

    /// Reads a body to its end.
    pub(super) fn read_all(body: &Bytes) -> Result<Vec<Self>, Malformed> {
        let mut events = Vec::new();
        let mut rest = body.clone();
        while !rest.is_empty() {
            events.push(Self::read(&mut rest)?);
        }
        Ok(events)
    }

    fn read(rest: &mut Bytes) -> Result<Self, Malformed> {
        let line = take_line(rest)?;
        let line = str::from_utf8(&line).map_err(|_| Malformed("event name is not UTF-8"))?;
        let (name, len) = match line.split_once(' ') {
            Some((name, len)) => (name, Some(len)),
            None => (line, None),
        };
        let content = match len {
            Some(len) => take_content(rest, len)?,
            None => Bytes::new(),
        };
        let is_control = !matches!(name, "BINARY" | "TEXT");
        if is_control && content.len() > CONTROL_LEN_MAX {
            return Err(Malformed("control event exceeds 125 bytes"));
        }
        match name {
            "BINARY" => Ok(Self::Binary(content)),
            "CLOSE" => close(&content),
            "DISCONNECT" => Ok(Self::Disconnect),
            "OPEN" => Ok(Self::Open),
            "PING" => Ok(Self::Ping(content)),
            "PONG" => Ok(Self::Pong(content)),
            "TEXT" if str::from_utf8(&content).is_err() => Err(Malformed("TEXT is not UTF-8")),
            "TEXT" => Ok(Self::Text(content)),
            _ => Err(Malformed("unknown event type")),
        }
    }
}

fn take_line(rest: &mut Bytes) -> Result<Bytes, Malformed> {
    let end = rest.windows(2).position(|pair| pair == b"\r\n");
    let end = end.ok_or(Malformed("missing CRLF after the event header"))?;
    let line = rest.split_to(end);
    let _ = rest.split_to(2);
    Ok(line)
}

fn take_content(rest: &mut Bytes, len: &str) -> Result<Bytes, Malformed> {
    let is_hex = len.bytes().all(|digit| digit.is_ascii_hexdigit());
    let len = usize::from_str_radix(len, 16).ok().filter(|_| is_hex);
    let len = len.ok_or(Malformed("length is not a hexadecimal number"))?;
    let end = len.checked_add(2).filter(|end| *end <= rest.len());
    let end = end.ok_or(Malformed("content is truncated"))?;
    if rest[len..end] != *b"\r\n" {
        return Err(Malformed("missing CRLF after the declared content length"));
    }
    let content = rest.split_to(len);
    let _ = rest.split_to(2);
    Ok(content)
}

/// The end that a back end asks for; a code that may not be sent is the usual one.
fn close(content: &Bytes) -> Result<Event, Malformed> {
    let Some((code, reason)) = content.split_first_chunk() else {
        return Ok(Event::Close(CloseCode::NORMAL, "".into()));
    };
    let code = CloseCode::new(u16::from_be_bytes(*code)).unwrap_or(CloseCode::NORMAL);
    let reason = str::from_utf8(reason).map_err(|_| Malformed("close reason is not UTF-8"))?;
    Ok(Event::Close(code, reason.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_written_and_read_as_libraries_do() {
        let events = [
            Event::Open,
            Event::Text("hello".into()),
            Event::Binary(b"\r\n\xff".as_slice().into()),
            Event::Ping("".into()),
            Event::Pong("p".into()),
            Event::Close(CloseCode::LEAVING, "".into()),
            Event::Disconnect,
        ];
        let mut body = Vec::new();
        for event in &events {
            event.write(&mut body);
        }
        let expected = b"OPEN\r\nTEXT 5\r\nhello\r\nBINARY 3\r\n\r\n\xff\r\nPING 0\r\n\r\n\
                         PONG 1\r\np\r\nCLOSE 2\r\n\x03\xe9\r\nDISCONNECT\r\n";
        assert_eq!(body, expected);
        assert_eq!(Event::read_all(&body.into()).unwrap(), events);
        let without = Event::read_all(&"CLOSE 2\r\n\0\0\r\nCLOSE\r\nTEXT\r\n".into()).unwrap();
        let usual = Event::Close(CloseCode::NORMAL, "".into());
        assert_eq!(without, [usual.clone(), usual, Event::Text("".into())]);
    }

    #[test]
    fn nonsense_is_refused_whatever_it_claims() {
        for body in [
            "TEXT zz\r\n",
            "TEXT +5\r\nhello\r\n",
            "TEXT 6\r\nhello\r\n",
            "TEXT 4\r\nhello\r\n",
            "TEXT ffffffffffffffff\r\nx\r\n",
            "TEXT fffffffffffffffff\r\nx\r\n",
            "TEXT 5\r\nhello",
            "TEXT",
            "text 1\r\nx\r\n",
            "\r\n",
            "<html>\r\n",
        ] {
            assert!(Event::read_all(&body.into()).is_err(), "{body:?}");
        }
        let not_text = Bytes::from_static(b"TEXT 1\r\n\xff\r\n");
        assert!(Event::read_all(&not_text).is_err());
        let long = format!("PING 7e\r\n{}\r\n", "x".repeat(126));
        assert!(Event::read_all(&long.into()).is_err());
    }
}
