//! Parses what a client sends.

use std::borrow::Cow;
use std::sync::Arc;

use channels::Payload;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::parse_object;
use crate::limits::USER_INFO_BYTES_MAX;
use crate::names::check_user_id;
use crate::rejection::{Cause, Rejection, quoted};

/// A frame from a client. Its names are not validated yet.
#[derive(Debug)]
pub enum ClientFrame<'a> {
    /// `pusher:ping`.
    Ping,
    /// `pusher:pong`.
    Pong,
    /// `pusher:subscribe`.
    Subscribe(Subscribe),
    /// `pusher:unsubscribe`, with the channel.
    Unsubscribe(String),
    /// `pusher:signin`.
    SignIn(SignIn),
    /// An event whose name starts with `client-`.
    Event(ClientEvent<'a>),
}

/// A request for a channel's events.
#[derive(Debug, Deserialize)]
pub struct Subscribe {
    pub(crate) channel: String,
    pub(crate) auth: Option<String>,
    /// JSON, exactly as it was signed.
    pub(crate) channel_data: Option<String>,
}

/// A request to identify the socket's user.
#[derive(Debug, Deserialize)]
pub struct SignIn {
    pub(crate) auth: Option<String>,
    /// JSON, exactly as it was signed.
    pub(crate) user_data: String,
}

/// An event for the channel's other subscribers.
#[derive(Debug)]
pub struct ClientEvent<'a> {
    pub(crate) name: Cow<'a, str>,
    pub(crate) channel: Cow<'a, str>,
    pub(crate) data: &'a RawValue,
}

#[derive(Deserialize)]
struct Envelope<'a> {
    #[serde(borrow)]
    event: Cow<'a, str>,
    #[serde(borrow)]
    channel: Option<Cow<'a, str>>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

impl<'a> ClientFrame<'a> {
    /// Parses one text message.
    pub fn parse(text: &'a str) -> Result<Self, Rejection> {
        let envelope: Envelope<'a> = parse_object("frame", text.as_bytes())?;
        let data = envelope.data.unwrap_or(RawValue::NULL);
        Ok(match &*envelope.event {
            "pusher:ping" => Self::Ping,
            "pusher:pong" => Self::Pong,
            "pusher:subscribe" => Self::Subscribe(parse_data(data)?),
            "pusher:unsubscribe" => Self::Unsubscribe(parse_data::<Subscribe>(data)?.channel),
            "pusher:signin" => Self::SignIn(parse_data(data)?),
            name if name.starts_with("client-") => Self::Event(ClientEvent {
                name: envelope.event,
                channel: envelope.channel.unwrap_or_default(),
                data,
            }),
            name => {
                return Err(Cause::Frame.because(format!(
                    "unsupported event {}; a client's own events must start with `client-`",
                    quoted(name)
                )));
            }
        })
    }
}

/// Some libraries send an object, and others a string that contains one.
fn parse_data<T: DeserializeOwned>(data: &RawValue) -> Result<T, Rejection> {
    parse_object("`data`", text_of(data).as_bytes())
}

/// The content of a JSON string, or else the JSON itself.
pub(crate) fn text_of(json: &RawValue) -> Cow<'_, str> {
    let content = serde_json::from_str::<String>(json.get());
    content.map_or_else(|_| Cow::Borrowed(json.get()), Cow::Owned)
}

/// A user, as the application has signed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub(crate) user_id: Arc<str>,
    pub(crate) user_info: Option<Payload>,
}

impl Member {
    /// Parses the `channel_data` of a subscription to a presence channel.
    pub fn parse(channel_data: &str) -> Result<Self, Rejection> {
        #[derive(Deserialize)]
        struct ChannelData<'a> {
            #[serde(borrow)]
            user_id: &'a RawValue,
            user_info: Option<&'a RawValue>,
        }
        let data: ChannelData<'_> = parse_object("`channel_data`", channel_data.as_bytes())?;
        Self::new(data.user_id, data.user_info)
    }

    /// Parses the `user_data` of a sign-in.
    pub(crate) fn parse_user_data(user_data: &str) -> Result<Self, Rejection> {
        #[derive(Deserialize)]
        struct UserData<'a> {
            #[serde(borrow)]
            id: &'a RawValue,
            user_info: Option<&'a RawValue>,
        }
        let data: UserData<'_> = parse_object("`user_data`", user_data.as_bytes())?;
        Self::new(data.id, data.user_info)
    }

    fn new(id: &RawValue, info: Option<&RawValue>) -> Result<Self, Rejection> {
        let json = id.get();
        let user_id = match json.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
            // As text, so that a large number stays exact.
            true => json.to_owned(),
            false => serde_json::from_str(json)
                .map_err(|_| Cause::Frame.because("a user ID must be a string or a number"))?,
        };
        check_user_id(&user_id)?;
        Ok(Self {
            user_id: user_id.into(),
            user_info: info.map(parse_user_info).transpose()?,
        })
    }
}

fn parse_user_info(json: &RawValue) -> Result<Payload, Rejection> {
    let len = json.get().len();
    if len > USER_INFO_BYTES_MAX {
        return Err(Cause::Size.because(format!(
            "`user_info` has {len} bytes, and the limit is {USER_INFO_BYTES_MAX}"
        )));
    }
    Payload::parse(json.get().as_bytes())
        .map_err(|error| Cause::Frame.because(format!("invalid `user_info`: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_can_be_an_object_or_a_string() {
        for data in [r#"{"channel":"a"}"#, r#""{\"channel\":\"a\"}""#] {
            let text = format!(r#"{{"event":"pusher:unsubscribe","data":{data}}}"#);
            let frame = ClientFrame::parse(&text);
            assert!(matches!(frame, Ok(ClientFrame::Unsubscribe(channel)) if channel == "a"));
        }
    }

    #[test]
    fn a_user_id_is_the_same_as_a_number_and_as_a_string() {
        let id = "90071992547409931234";
        let as_number = Member::parse(&format!(r#"{{"user_id":{id}}}"#)).unwrap();
        let as_string = Member::parse(&format!(r#"{{"user_id":"{id}"}}"#)).unwrap();
        assert_eq!(as_number, as_string);
        for id in ["null", "true", "[1]", r#""""#] {
            assert!(Member::parse(&format!(r#"{{"user_id":{id}}}"#)).is_err());
        }
    }
}
