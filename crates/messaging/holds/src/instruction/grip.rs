//! Instructions in the fields of GRIP.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderName};

use super::encoding::escape;
use super::parameters::{self, Element, unquote};
use super::{Dialect, Fault, Fields, Hold, Instruction, Joining, Link, Mode, Status};
use crate::channel::Channel;
use crate::item::{Meta, meta_bytes};
use crate::keep_alive::{KeepAlive, Rhythm, unescape};
use crate::limits::{KEEP_ALIVE_BYTES_MAX, META_BYTES_MAX};

pub(super) const HOLD: &str = "grip-hold";
pub(super) const LINK: &str = "grip-link";
const CHANNEL: &str = "grip-channel";
const EXPOSE_HEADERS: &str = "grip-expose-headers";
const KEEP_ALIVE: &str = "grip-keep-alive";
const SET_META: &str = "grip-set-meta";
const STATUS: &str = "grip-status";
const TIMEOUT: &str = "grip-timeout";

/// A request waits for at least this long.
pub(super) const TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// How long a stream with a next link is silent at most, if the link doesn't say.
const LINK_TIMEOUT: Duration = Duration::from_secs(120);

/// A link is not asked more often than this while nothing happens.
const LINK_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The filters that are known.
pub(crate) const FILTERS: [&str; 5] = [
    "build-id",
    "require-sub",
    "skip-self",
    "skip-users",
    "var-subst",
];

/// True if the body is the instruction.
pub(super) fn is_in_body(headers: &HeaderMap) -> bool {
    let kind = headers
        .get(CONTENT_TYPE)
        .and_then(|kind| kind.to_str().ok());
    let kind = kind.and_then(|kind| kind.split(';').next());
    kind.is_some_and(|kind| {
        kind.trim()
            .eq_ignore_ascii_case("application/grip-instruct")
    })
}

/// Reads the instruction of a head that has one.
pub(super) fn read(fields: &Fields) -> Result<Instruction, Fault> {
    let mode = match fields.texts(HOLD)[..] {
        // Without a hold the next link is asked at once.
        [] => Mode::Link,
        [mode] => self::mode(mode.trim())?,
        _ => return Err(Fault::UnknownMode),
    };
    let mut hold = Hold::new(Dialect::Grip, mode);
    for text in fields.texts(CHANNEL) {
        for element in parameters::list(text) {
            hold.join(joining(&element)?);
        }
    }
    if let Some(text) = fields.texts(KEEP_ALIVE).first() {
        hold.keep_alive = Some(keep_alive(text)?);
    }
    if let Some(text) = fields.texts(TIMEOUT).first() {
        hold.timeout = seconds(text, "Grip-Timeout")?.max(TIMEOUT_MIN);
    }
    for text in fields.texts(LINK) {
        for element in parameters::list(text) {
            link(&element, &mut hold)?;
        }
    }
    hold.session = meta(&fields.texts(SET_META))?;
    hold.status = status(fields)?;
    hold.exposed = exposed(fields)?;
    hold.checked().map(|hold| Instruction::Hold(Box::new(hold)))
}

/// The mode that `text` names.
pub(super) fn mode(text: &str) -> Result<Mode, Fault> {
    match text {
        "response" => Ok(Mode::Response),
        "stream" => Ok(Mode::Stream),
        _ => Err(Fault::UnknownMode),
    }
}

/// `304 Not Modified` of `Grip-Status`.
pub(super) fn status(fields: &Fields) -> Result<Option<Status>, Fault> {
    let texts = fields.texts(STATUS);
    let Some(text) = texts.first() else {
        return Ok(None);
    };
    let text = text.trim();
    let (code, reason) = text.split_once(' ').unwrap_or((text, ""));
    let code = code.parse::<u16>().ok().filter(|code| *code >= 200);
    let code = code.and_then(|code| StatusCode::from_u16(code).ok());
    Ok(Some(Status {
        code: code.ok_or(Fault::Field("Grip-Status"))?,
        reason: Some(reason.trim())
            .filter(|reason| !reason.is_empty())
            .map(Into::into),
    }))
}

/// `user="42", id_format="…"` of `Grip-Set-Meta`.
pub(super) fn meta(texts: &[&str]) -> Result<Meta, Fault> {
    let mut meta = Meta::new();
    for element in texts.iter().flat_map(|text| parameters::list(text)) {
        let (name, value) = element
            .value
            .split_once('=')
            .ok_or(Fault::Field("Grip-Set-Meta"))?;
        meta.insert(name.trim().into(), unquote(value).into());
    }
    match meta_bytes(&meta) <= META_BYTES_MAX {
        true => Ok(meta),
        false => Err(Fault::Field("Grip-Set-Meta")),
    }
}

/// The filter `name`, if it is known.
pub(super) fn filter(name: &str) -> Result<Box<str>, Fault> {
    match FILTERS.contains(&name) {
        true => Ok(name.into()),
        false => Err(Fault::UnknownFilter(name.into())),
    }
}

fn joining(element: &Element<'_>) -> Result<Joining, Fault> {
    let mut joining = Joining::new(Channel::new(&unquote(element.value))?);
    for (name, value) in element.parameters() {
        match name.as_str() {
            "prev-id" => joining.prev_id = Some(value.into()),
            "filter" => joining.filters.push(filter(&value)?),
            _ => {}
        }
    }
    Ok(joining)
}

fn link(element: &Element<'_>, hold: &mut Hold) -> Result<(), Fault> {
    let uri = element
        .value
        .strip_prefix('<')
        .and_then(|uri| uri.strip_suffix('>'));
    let uri: Box<str> = escape(uri.ok_or(Fault::Field("Grip-Link"))?).into();
    let parameter = |name: &str| element.parameters().find(|(own, _)| own == name);
    match parameter("rel").map(|(_, rel)| rel).as_deref() {
        Some("next") => {
            let timeout = parameter("timeout").map(|(_, value)| seconds(&value, "Grip-Link"));
            let timeout = timeout.transpose()?.unwrap_or(LINK_TIMEOUT);
            hold.next = Some(Link {
                uri,
                timeout: timeout.max(LINK_TIMEOUT_MIN),
            });
        }
        Some("gone") => hold.gone = Some(uri),
        _ => {}
    }
    Ok(())
}

fn keep_alive(text: &str) -> Result<KeepAlive, Fault> {
    let fault = Fault::Field("Grip-Keep-Alive");
    let element = parameters::element(text);
    let mut format = "raw".to_owned();
    let mut after = KeepAlive::AFTER_DEFAULT;
    let mut rhythm = Rhythm::Idle;
    for (name, value) in element.parameters() {
        match (name.as_str(), value.as_str()) {
            ("format", _) => format = value,
            ("timeout", value) => {
                after = seconds(value, "Grip-Keep-Alive")?.max(KeepAlive::AFTER_MIN);
            }
            ("mode", "idle") => rhythm = Rhythm::Idle,
            ("mode", "interval") => rhythm = Rhythm::Interval,
            ("mode", _) => return Err(fault),
            _ => {}
        }
    }
    let value = element.value.as_bytes();
    let content = match format.as_str() {
        "raw" => Some(value.to_vec()),
        "cstring" => unescape(value),
        "base64" => BASE64.decode(value).ok(),
        _ => None,
    };
    let content = content.filter(|content| content.len() <= KEEP_ALIVE_BYTES_MAX);
    Ok(KeepAlive {
        content: content.ok_or(fault)?.into(),
        after,
        rhythm,
    })
}

/// The fields that a client may see, if not all.
pub(super) fn exposed(fields: &Fields) -> Result<Option<Vec<HeaderName>>, Fault> {
    let texts = fields.texts(EXPOSE_HEADERS);
    if texts.is_empty() {
        return Ok(None);
    }
    let names = texts.iter().flat_map(|text| text.split(',')).map(str::trim);
    let names = names
        .filter(|name| !name.is_empty())
        .map(|name| name.parse());
    let names = names.collect::<Result<_, _>>();
    names
        .map(Some)
        .map_err(|_| Fault::Field("Grip-Expose-Headers"))
}

fn seconds(text: &str, what: &'static str) -> Result<Duration, Fault> {
    let seconds = text.trim().parse::<u64>();
    seconds.map(bounded).map_err(|_| Fault::Field(what))
}

/// So many seconds; nobody waits for longer than a day.
pub(super) fn bounded(seconds: u64) -> Duration {
    const MAX: u64 = 24 * 60 * 60;
    Duration::from_secs(seconds.min(MAX))
}
