//! The request bodies of `/v1/holds/{channel}`.

use holds::finite::{End, Key, Part, Timeouts};
use holds::limits::ITEMS_MAX;
use holds::{Channel, Event, Item};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use source::{Code, Fault};

/// A year, as for `holds.replay_age_ms`.
const TIMEOUT_MS_MAX: u64 = 365 * 24 * 60 * 60 * 1000;

/// One event, or a batch of up to 1,024.
#[derive(JsonSchema)]
#[serde(untagged)]
pub(super) enum HoldEvents {
    Single(HoldEvent),
    Batch(Vec<HoldEvent>),
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct HoldEvent {
    /// The event name.
    event: Option<String>,
    /// A string, or any other JSON value, which is sent verbatim. It is required, except with
    /// `close` or `fail`.
    #[serde(default, deserialize_with = "keep_null")]
    data: Option<Box<RawValue>>,
    /// A deduplication key: an event that repeats a recent id is not published again.
    id: Option<String>,
    /// Ends a finite stream as complete or cancelled.
    close: Option<bool>,
    /// Ends a finite stream as cut short.
    fail: Option<bool>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct FiniteStreamOptions {
    /// The stream fails if nothing is published for this long. The default is a minute.
    idle_ms: Option<u64>,
    /// The stream expires this long after its end. The default is an hour.
    keep_ms: Option<u64>,
}

/// A validated [`HoldEvent`]. It has an event, an end, or both.
pub(super) struct Element {
    event: Option<Event>,
    id: Option<String>,
    end: Option<End>,
}

impl HoldEvents {
    pub(super) fn parse(json: &[u8]) -> Result<Self, Fault> {
        // Serde also reads one event from an array of its members' values.
        let rest = json.trim_ascii_start().strip_prefix(b"[");
        let first = rest.and_then(|rest| rest.trim_ascii_start().first());
        let parsed = match first {
            Some(b'{' | b']') => serde_json::from_slice(json).map(Self::Batch),
            _ => serde_json::from_slice(json).map(Self::Single),
        };
        parsed.map_err(bad_body)
    }

    pub(super) fn into_elements(self) -> Result<Vec<Element>, Fault> {
        let batch = match self {
            Self::Single(event) => return Ok(vec![event.validate()?]),
            Self::Batch(batch) => batch,
        };
        if batch.len() > ITEMS_MAX {
            return Err(bad_body(format!(
                "a batch has at most {ITEMS_MAX} events; split it"
            )));
        }
        let count = batch.len();
        let validate = |(index, event): (usize, HoldEvent)| {
            let element = event.validate().and_then(|element| {
                if element.end.is_some() && index + 1 < count {
                    return Err(bad_body("only the last event can end the stream"));
                }
                Ok(element)
            });
            element.map_err(|fault| fault.within(&format!("event {index}")))
        };
        batch.into_iter().enumerate().map(validate).collect()
    }
}

impl HoldEvent {
    fn validate(self) -> Result<Element, Fault> {
        let end = match (self.close, self.fail) {
            (Some(true), Some(true)) => return Err(bad_body("set either `close` or `fail`")),
            (Some(true), _) => Some(End::Close),
            (_, Some(true)) => Some(End::Fail),
            _ => None,
        };
        let name = self.event.as_deref();
        let event = match &self.data {
            Some(data) => Some(Event::from_json(name, data).map_err(bad_body)?),
            None if end.is_none() => return Err(bad_body("missing field `data`")),
            // Clients ignore an event without a data line.
            None => name
                .map(|name| Event::new(Some(name), ""))
                .transpose()
                .map_err(bad_body)?,
        };
        let id = self.id.filter(|id| !id.is_empty());
        Ok(Element { event, id, end })
    }
}

impl Element {
    /// For a finite stream.
    pub(super) fn into_part(self) -> Part {
        Part::new(self.id.map(Key::of), self.event.as_ref(), self.end)
    }

    /// For an ordinary channel, which cannot end.
    pub(super) fn into_item(self, channel: &Channel, key: Option<String>) -> Result<Item, Fault> {
        let event = self.event.filter(|_| self.end.is_none());
        let event = event.ok_or(Code::NotFinite)?;
        let mut item = Item::with_event(channel.clone(), event);
        item.key = key.map(Into::into);
        item.named(&self.id.unwrap_or_default()).map_err(bad_body)
    }
}

impl FiniteStreamOptions {
    pub(super) fn parse(json: &[u8]) -> Result<Timeouts, Fault> {
        let defaults = Timeouts::default();
        if json.trim_ascii().is_empty() {
            return Ok(defaults);
        }
        if json.trim_ascii_start().starts_with(b"[") {
            return Err(bad_body("expected an object with `idle_ms` or `keep_ms`"));
        }
        let options: Self = serde_json::from_slice(json).map_err(bad_body)?;
        let idle_ms = options.idle_ms.unwrap_or(defaults.idle_ms);
        let keep_ms = options.keep_ms.unwrap_or(defaults.keep_ms);
        for (name, value, min) in [("idle_ms", idle_ms, 1), ("keep_ms", keep_ms, 0)] {
            if !(min..=TIMEOUT_MS_MAX).contains(&value) {
                let range = format!("between {min} and {TIMEOUT_MS_MAX}");
                return Err(bad_body(format!(
                    "`{name}` is {value}, and must be {range}"
                )));
            }
        }
        Ok(Timeouts { idle_ms, keep_ms })
    }
}

/// Reads `null` as data, not as its absence.
fn keep_null<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::deserialize(json).map(Some)
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn bad_body(cause: impl ToString) -> Fault {
    Fault::detailed(Code::BadBody, cause.to_string())
}
