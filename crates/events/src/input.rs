//! Parses the JSON bodies of appends. Any error rejects the whole body.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::value::RawValue;
use source::{Code, Fault};

use crate::limits::{APPENDS_MAX, EVENT_NAME_LEN_MAX};
use crate::model::{Append, Data, Event, Events};

/// An event to append.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(
    deny_unknown_fields,
    expecting = "an event object with `type` and `data`"
)]
pub struct NewEvent<'a> {
    /// The event type.
    #[serde(borrow, rename = "type")]
    kind: Cow<'a, str>,
    /// Any JSON value. The default is null.
    #[serde(borrow)]
    data: Option<&'a RawValue>,
    /// A binary payload, in place of `data`.
    data_base64: Option<String>,
    /// Any JSON value that describes the event.
    #[serde(borrow)]
    meta: Option<&'a RawValue>,
    /// When the event happened, in RFC 3339.
    time: Option<String>,
}

/// An atomic append to several aggregates.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `appends`")]
pub struct AtomicAppend<'a> {
    #[serde(borrow)]
    appends: Vec<NewBatch<'a>>,
}

/// A batch for one aggregate. Without events, it is a guard.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with `name`, `expect` and `events`"
)]
struct NewBatch<'a> {
    /// The aggregate, as `ORG/TYPE/ID`.
    name: String,
    /// The version that it must have.
    expect: Option<u64>,
    #[serde(borrow, default)]
    events: Vec<NewEvent<'a>>,
}

/// Parses one batch: a JSON array of events, or a sequence of event objects such as NDJSON.
pub fn events(body: &[u8]) -> Result<Events, Fault> {
    let (text, mut events) = (text(body)?, Events::default());
    if text.trim_start().starts_with('[') {
        let array: Vec<NewEvent<'_>> = serde_json::from_str(text).map_err(bad)?;
        events = encode(&array).map_err(bad)?;
    } else {
        let mut stream = serde_json::Deserializer::from_str(text).into_iter::<NewEvent<'_>>();
        loop {
            let rest = text[stream.byte_offset()..].trim_start();
            let Some(event) = stream.next() else { break };
            let event = event.map_err(|error| error.to_string());
            // The parser reports where it gave up, which may be lines after a truncated event.
            event
                .and_then(|it| it.encode_into(&mut events))
                .map_err(|error| {
                    let line = text[..text.len() - rest.len()].matches('\n').count() + 1;
                    bad(format!("line {line}: {error}"))
                })?;
        }
    }
    match events.is_empty() {
        true => Err(bad("the batch has no events").member("number", 2000)),
        false => Ok(events),
    }
}

/// Parses an [`AtomicAppend`].
pub fn appends(body: &[u8]) -> Result<Vec<Append>, Fault> {
    let AtomicAppend { appends } = serde_json::from_str(text(body)?).map_err(bad)?;
    if appends.is_empty() {
        return Err(bad("`appends` is empty").member("number", 2000));
    }
    if appends.len() > APPENDS_MAX {
        let detail = format!(
            "the limit is {APPENDS_MAX} appends, found {}",
            appends.len()
        );
        return Err(Fault::detailed(Code::TooLarge, detail));
    }
    let parse = |(number, batch): (usize, &NewBatch<'_>)| {
        batch
            .to_append()
            .map_err(|error| bad(format!("append {number}: {error}")))
    };
    (1..).zip(&appends).map(parse).collect()
}

impl NewBatch<'_> {
    fn to_append(&self) -> Result<Append, String> {
        if self.events.is_empty() && self.expect.is_none() {
            return Err("it needs `events`, or `expect` to be a guard".into());
        }
        Ok(Append {
            key: self
                .name
                .parse()
                .map_err(|it: Fault| it.detail.unwrap_or_default())?,
            expect: self.expect,
            events: encode(&self.events)?,
        })
    }
}

impl NewEvent<'_> {
    fn encode_into(&self, events: &mut Events) -> Result<(), String> {
        if !(1..=EVENT_NAME_LEN_MAX).contains(&self.kind.len()) {
            return Err(format!("`type` must have 1 to {EVENT_NAME_LEN_MAX} bytes"));
        }
        let time = self.time.as_deref();
        if let Some(time) = time.filter(|it| it.parse::<jiff::Timestamp>().is_err()) {
            return Err(format!(
                "`time` must be like 2026-01-31T12:00:00Z, found {time:?}"
            ));
        }
        let binary = self
            .data_base64
            .as_ref()
            .map(|it| STANDARD_PAD_INDIFFERENT.decode(it));
        let binary = binary
            .transpose()
            .map_err(|it| format!("invalid `data_base64`: {it}"))?;
        let data = match (&binary, self.data) {
            (Some(_), Some(_)) => return Err("give `data` or `data_base64`, not both".into()),
            (Some(bytes), None) => Data::Binary(bytes),
            (None, json) => Data::Json(json.map_or("null", RawValue::get)),
        };
        let (kind, meta) = (&*self.kind, self.meta.map(RawValue::get));
        events.push(&Event {
            kind,
            data,
            meta,
            time,
        });
        Ok(())
    }
}

fn encode(array: &[NewEvent<'_>]) -> Result<Events, String> {
    let mut events = Events::default();
    for (number, event) in (1..).zip(array) {
        event
            .encode_into(&mut events)
            .map_err(|error| format!("event {number}: {error}"))?;
    }
    Ok(events)
}

fn text(body: &[u8]) -> Result<&str, Fault> {
    let text = str::from_utf8(body).map_err(|error| {
        let line = body[..error.valid_up_to()]
            .split(|byte| *byte == b'\n')
            .count();
        bad(format!(
            "line {line}: invalid UTF-8; save the file as UTF-8"
        ))
    })?;
    Ok(text.trim_start_matches('\u{feff}'))
}

fn bad(error: impl std::fmt::Display) -> Fault {
    Fault::detailed(Code::BadBody, error.to_string())
}
