//! Control messages: what a GRIP back end says about a socket within it, as `c:` and JSON.
//!
//! Source: the GRIP specification, with the names and defaults of its reference proxy.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::Deserialize;
use wire::websocket;

use crate::keep_alive::{KeepAlive, Rhythm};
use crate::limits::KEEP_ALIVE_BYTES_MAX;

/// What a back end says about a socket.
#[derive(Debug, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub(super) enum Control {
    /// The back end hears nothing more of it.
    Detach,
    FlushDelayed,
    KeepAlive(Said),
    SendDelayed(Said),
    /// Shares the ids that it was told with requests of the same session. Nothing follows from it:
    /// here every client carries its own position.
    Session {},
    SetMeta {
        name: Box<str>,
        value: Option<Box<str>>,
    },
    Subscribe {
        channel: String,
        #[serde(default)]
        filters: Vec<Box<str>>,
    },
    Unsubscribe {
        channel: String,
    },
}

/// A message that is said later.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Said {
    message_type: Option<Kind>,
    content: Option<String>,
    content_bin: Option<String>,
    /// In seconds.
    timeout: Option<u32>,
    mode: Option<Mode>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Kind {
    Binary,
    Ping,
    Pong,
    Text,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Mode {
    Idle,
    Interval,
}

impl Said {
    /// The message, framed, and when it is said: `usual` if it does not say. None if it is no
    /// message, which ends one of before.
    pub(super) fn read(self, usual: Duration) -> Result<Option<KeepAlive>, &'static str> {
        let text = self.content.map(String::into_bytes);
        let bytes = self.content_bin.map(|text| BASE64.decode(text));
        let bytes = bytes.transpose().map_err(|_| "invalid base64 content")?;
        let Some(content) = bytes.or(text) else {
            return Ok(None);
        };
        let kind = self.message_type.unwrap_or(Kind::Text);
        let len_max = match kind {
            Kind::Binary | Kind::Text => KEEP_ALIVE_BYTES_MAX,
            Kind::Ping | Kind::Pong => websocket::CONTROL_LEN_MAX,
        };
        if content.len() > len_max {
            return Err("content exceeds 4 KiB (125 bytes for a ping or pong)");
        }
        let mut frame = Vec::new();
        match kind {
            Kind::Binary => websocket::binary(&content, &mut frame),
            Kind::Ping => websocket::ping(&content, &mut frame),
            Kind::Pong => websocket::pong(&content, &mut frame),
            Kind::Text if str::from_utf8(&content).is_err() => return Err("invalid UTF-8 in text"),
            Kind::Text => websocket::text(&content, &mut frame),
        }
        let after = self
            .timeout
            .map(|seconds| Duration::from_secs(seconds.into()));
        Ok(Some(KeepAlive {
            content: frame.into(),
            after: after.unwrap_or(usual).max(KeepAlive::AFTER_MIN),
            rhythm: match self.mode {
                Some(Mode::Interval) => Rhythm::Interval,
                Some(Mode::Idle) | None => Rhythm::Idle,
            },
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Control {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn what_libraries_write_is_read() {
        for json in [
            r#"{"type": "detach"}"#,
            r#"{"type": "flush-delayed"}"#,
            r#"{"type": "session", "id": "x"}"#,
            r#"{"channel": "a", "type": "unsubscribe"}"#,
        ] {
            read(json);
        }
        let subscribe = read(r#"{"channel": "a", "filters": ["skip-self"], "type": "subscribe"}"#);
        assert!(matches!(subscribe, Control::Subscribe { filters, .. } if filters.len() == 1));
        for json in [r#"{"type":"subscribe"}"#, r#"{"type":"dance"}"#, "{}", "x"] {
            assert!(serde_json::from_str::<Control>(json).is_err(), "{json}");
        }
        let json =
            r#"{"type":"keep-alive","content-bin":"aGk=","message-type":"ping","timeout":0}"#;
        let Control::KeepAlive(said) = read(json) else {
            panic!("a keep-alive");
        };
        let said = said.read(KeepAlive::AFTER_DEFAULT).unwrap().unwrap();
        assert_eq!(&said.content[..], b"\x89\x02hi");
        assert_eq!(said.after, KeepAlive::AFTER_MIN);
    }
}
