//! Instructions in a body of the type `application/grip-instruct`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use http::StatusCode;
use http::header::{HeaderMap, HeaderName, HeaderValue};
use serde::Deserialize;

use super::{Dialect, Fault, Fields, Hold, Joining, Status, grip};
use crate::channel::Channel;
use crate::item::{HeadersJson, meta_bytes};
use crate::keep_alive::{KeepAlive, Rhythm};
use crate::limits::{KEEP_ALIVE_BYTES_MAX, META_BYTES_MAX};

/// The answer that an instruction in a body carries.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The status.
    pub status: Status,
    /// The fields of its head.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Bytes,
}

#[derive(Deserialize)]
struct InstructionJson {
    hold: Option<HoldJson>,
    #[serde(default)]
    response: ResponseJson,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct HoldJson {
    mode: String,
    #[serde(default)]
    channels: Vec<ChannelJson>,
    timeout: Option<u64>,
    keep_alive: Option<KeepAliveJson>,
    #[serde(default)]
    meta: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct ChannelJson {
    name: String,
    prev_id: Option<String>,
    #[serde(default)]
    filters: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct KeepAliveJson {
    content: Option<String>,
    content_bin: Option<String>,
    timeout: Option<u64>,
    mode: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct ResponseJson {
    code: Option<u16>,
    reason: Option<String>,
    headers: Option<HeadersJson>,
    body: Option<String>,
    body_bin: Option<String>,
}

impl Hold {
    /// Reads an instruction that is the body of an answer, with the answer that it carries. It may
    /// hold nothing and only carry one.
    pub fn from_body(json: &[u8]) -> Result<(Option<Self>, Answer), Fault> {
        let fault = |_| Fault::Field("application/grip-instruct body");
        let json: InstructionJson = serde_json::from_slice(json).map_err(fault)?;
        let hold = json.hold.map(HoldJson::read).transpose()?;
        Ok((hold, json.response.read()?))
    }
}

impl HoldJson {
    fn read(self) -> Result<Hold, Fault> {
        let mut hold = Hold::new(Dialect::Grip, grip::mode(&self.mode)?);
        for channel in self.channels {
            let filters = channel.filters.iter().map(|name| grip::filter(name));
            hold.join(Joining {
                channel: Channel::new(&channel.name)?,
                prev_id: channel.prev_id.map(Into::into),
                filters: filters.collect::<Result<_, _>>()?,
            });
        }
        if let Some(timeout) = self.timeout {
            hold.timeout = grip::bounded(timeout).max(grip::TIMEOUT_MIN);
        }
        hold.keep_alive = self.keep_alive.map(KeepAliveJson::read).transpose()?;
        let meta = self.meta.into_iter();
        hold.session = meta
            .map(|(name, value)| (name.into(), value.into()))
            .collect();
        if meta_bytes(&hold.session) > META_BYTES_MAX {
            return Err(Fault::Field("`hold.meta`: exceeds 8 KiB"));
        }
        hold.checked()
    }
}

impl KeepAliveJson {
    fn read(self) -> Result<KeepAlive, Fault> {
        let fault = Fault::Field("`hold.keep-alive` in the instruction body");
        let content = content(self.content, self.content_bin).ok_or_else(|| fault.clone())?;
        let rhythm = match self.mode.as_deref() {
            None | Some("idle") => Rhythm::Idle,
            Some("interval") => Rhythm::Interval,
            Some(_) => return Err(fault),
        };
        if content.len() > KEEP_ALIVE_BYTES_MAX {
            return Err(fault);
        }
        let after = self.timeout.map_or(KeepAlive::AFTER_DEFAULT, grip::bounded);
        Ok(KeepAlive {
            content,
            after: after.max(KeepAlive::AFTER_MIN),
            rhythm,
        })
    }
}

impl ResponseJson {
    fn read(self) -> Result<Answer, Fault> {
        let fault = || Fault::Field("`response` in the instruction body");
        let code = self.code.unwrap_or(200);
        let code = StatusCode::from_u16(code)
            .ok()
            .filter(|code| code.as_u16() >= 200);
        let mut headers = HeaderMap::new();
        let pairs = self.headers.map_or(Some(vec![]), HeadersJson::into_pairs);
        for (name, value) in pairs.ok_or(Fault::Field("`response`: more than 1024 headers"))? {
            let name: HeaderName = name.parse().map_err(|_| fault())?;
            let value = HeaderValue::try_from(value).map_err(|_| fault())?;
            headers.append(name, value);
        }
        // An instruction within an instruction is nobody's to see either.
        Fields::take_from(&mut headers);
        Ok(Answer {
            status: Status {
                code: code.ok_or_else(fault)?,
                reason: self.reason.map(Into::into),
            },
            headers,
            body: content(self.body, self.body_bin).ok_or_else(fault)?,
        })
    }
}

fn content(text: Option<String>, base64: Option<String>) -> Option<Bytes> {
    match (text, base64) {
        (Some(text), _) => Some(text.into()),
        (None, Some(text)) => BASE64.decode(text).ok().map(Into::into),
        (None, None) => Some(Bytes::new()),
    }
}
