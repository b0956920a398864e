//! Parses the events that a backend triggers.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

use channels::Payload;
use serde::Deserialize;
use serde_json::value::{RawValue, to_raw_value};

use crate::frames::client::text_of;
use crate::frames::parse_object;
use crate::frames::server::EventFrame;
use crate::limits::{BATCH_EVENTS_MAX, FRAMES_BYTES_MAX, TRIGGER_CHANNELS_MAX};
use crate::names::{ChannelName, check_event_name, check_socket_id};
use crate::rejection::{Cause, Rejection};

/// A valid event for one or more channels.
#[derive(Debug)]
pub struct Trigger {
    /// Each distinct channel, with the frame for its subscribers.
    pub(crate) frames: Vec<(ChannelName, Payload)>,
    /// The socket that must not receive it.
    pub(crate) socket_id: Option<Arc<str>>,
    /// The attributes of its channels that the response should have, separated by commas.
    pub(crate) info: Option<String>,
}

#[derive(Deserialize)]
struct Request<'a> {
    name: String,
    #[serde(borrow)]
    data: &'a RawValue,
    channel: Option<String>,
    channels: Option<Vec<String>>,
    socket_id: Option<String>,
    info: Option<String>,
}

impl Trigger {
    /// Parses the body of `POST /events`.
    pub fn parse_one(body: &[u8], data_bytes_max: usize) -> Result<Self, Rejection> {
        let request: Request<'_> = parse_object("event", body)?;
        let mut channels = request.channels.unwrap_or_default();
        channels.extend(request.channel);
        let mut trigger = Self::new(&request.name, &channels, request.data, data_bytes_max)?;
        if let Some(socket_id) = request.socket_id.filter(|id| !id.is_empty()) {
            check_socket_id(&socket_id)?;
            trigger.socket_id = Some(socket_id.into());
        }
        trigger.info = request.info;
        Ok(trigger)
    }

    /// Parses the body of `POST /batch_events`.
    pub fn parse_batch(body: &[u8], data_bytes_max: usize) -> Result<Vec<Self>, Rejection> {
        #[derive(Deserialize)]
        struct Batch<'a> {
            #[serde(borrow)]
            batch: Vec<&'a RawValue>,
        }
        let Batch { batch } = parse_object("batch", body)?;
        if batch.len() > BATCH_EVENTS_MAX {
            return Err(Cause::Frame.because(format!(
                "the batch has {} events, and the limit is {BATCH_EVENTS_MAX}",
                batch.len()
            )));
        }
        let parse = |event: &RawValue| {
            let trigger = Self::parse_one(event.get().as_bytes(), data_bytes_max)?;
            match trigger.frames.len() {
                1 => Ok(trigger),
                _ => Err(Cause::Frame.because("an event of a batch has one `channel`")),
            }
        };
        let parsed = batch.into_iter().map(parse).enumerate();
        let locate = |index, rejection: Rejection| {
            let message = format!("batch[{index}]: {}", rejection.message);
            rejection.cause.because(message)
        };
        parsed
            .map(|(index, result)| result.map_err(|rejection| locate(index, rejection)))
            .collect()
    }

    /// Subscribers receive `data` as a string. Any other value is replaced by its JSON text.
    pub(crate) fn new(
        name: &str,
        channels: &[String],
        data: &RawValue,
        data_bytes_max: usize,
    ) -> Result<Self, Rejection> {
        check_event_name(name)?;
        check_data_size(data, data_bytes_max)?;
        if !(1..=TRIGGER_CHANNELS_MAX).contains(&channels.len()) {
            return Err(Cause::Frame.because(format!(
                "an event needs 1 to {TRIGGER_CHANNELS_MAX} channels, and this one has {}",
                channels.len()
            )));
        }
        let data = as_string(data);
        check_frames_size(data.get().len() * channels.len())?;
        let mut seen = HashSet::new();
        let mut frames = Vec::with_capacity(channels.len());
        for channel in channels.iter().filter(|channel| seen.insert(*channel)) {
            let frame = EventFrame {
                event: name,
                channel,
                data: &data,
                user_id: None,
            };
            frames.push((ChannelName::parse(channel)?, frame.to_payload()));
        }
        Ok(Self {
            frames,
            socket_id: None,
            info: None,
        })
    }
}

fn check_frames_size(bytes: usize) -> Result<(), Rejection> {
    if bytes <= FRAMES_BYTES_MAX {
        return Ok(());
    }
    Err(Cause::Size.because(format!(
        "the event has {bytes} bytes for all its channels, and the limit is {FRAMES_BYTES_MAX}; \
         trigger it on fewer channels at a time"
    )))
}

fn as_string(json: &RawValue) -> Cow<'_, RawValue> {
    match json.get().starts_with('"') {
        true => Cow::Borrowed(json),
        false => Cow::Owned(to_raw_value(json.get()).expect("a string can be encoded")),
    }
}

/// The quotes and escapes of a string do not count.
pub(crate) fn check_data_size(data: &RawValue, bytes_max: usize) -> Result<(), Rejection> {
    if data.get().len() <= bytes_max {
        return Ok(());
    }
    match text_of(data).len() {
        len if len <= bytes_max => Ok(()),
        len => Err(Cause::Size.because(format!(
            "`data` has {len} bytes, and the limit is {bytes_max} (`pusher.NAME.data_bytes`)"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames(body: &str, data_bytes_max: usize) -> Result<Vec<String>, Cause> {
        let trigger = Trigger::parse_one(body.as_bytes(), data_bytes_max);
        let frames = trigger.map_err(|rejection| rejection.cause)?.frames;
        Ok(Vec::from_iter(
            frames.iter().map(|(_, frame)| frame.as_str().to_owned()),
        ))
    }

    #[test]
    fn each_distinct_channel_gets_the_data_as_a_string() {
        let body = r#"{"name":"App\\Paid","channels":["a","b","a"],"data":{"n":1}}"#;
        let frame = |channel| {
            format!(r#"{{"event":"App\\Paid","channel":"{channel}","data":"{{\"n\":1}}"}}"#)
        };
        assert_eq!(frames(body, 100), Ok(vec![frame("a"), frame("b")]));
    }

    #[test]
    fn the_size_of_data_is_that_of_its_text() {
        let body = r#"{"name":"e","channel":"a","data":"\u00e9\""}"#;
        assert!(frames(body, 3).is_ok());
        assert_eq!(frames(body, 2), Err(Cause::Size));
    }
}
