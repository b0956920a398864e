//! What a client may send.

use std::borrow::Cow;
use std::collections::HashMap;

use serde::Deserialize;
use serde_json::value::RawValue;
use thiserror::Error;

use crate::limits::{
    SYNC_DEPTH_MAX, SYNC_ID_LEN_MAX, SYNC_TOKEN_LEN_MAX, SYNC_VALUES_MAX, SYNC_WORD_LEN_MAX,
};

use super::{VERSION, shape};

/// A frame of a client, read but not judged: whether a scope can be watched is the server's to say.
#[derive(Clone, Debug)]
pub enum ClientFrame<'a> {
    /// A sign of life.
    Beat,
    /// The first frame.
    Hello {
        /// The build of the application, if it says.
        build: Option<Cow<'a, str>>,
        /// The token, if it didn't come with the handshake.
        token: Option<Cow<'a, str>>,
    },
    /// Something only a server says; it is passed over.
    Ignored,
    /// An event for a channel.
    Publish {
        /// Joins the answer to this.
        id: Cow<'a, str>,
        /// The channel in the text of its scope, without `channel:`.
        channel: Cow<'a, str>,
        /// The event's name.
        event: Cow<'a, str>,
        /// Its data, as it was written.
        data: Option<&'a RawValue>,
    },
    /// Begins a subscription.
    Subscribe {
        /// Joins the answer to this.
        id: Cow<'a, str>,
        /// What is watched.
        scope: Cow<'a, str>,
        /// From where.
        since: Option<Cow<'a, str>>,
        /// The least time between two frames; what comes meanwhile is merged.
        min_gap_ms: Option<u64>,
        /// What the member says about itself in a channel, as it was written.
        meta: Option<&'a RawValue>,
    },
    /// A fresh token.
    Token {
        /// The token.
        token: Cow<'a, str>,
    },
    /// Ends a subscription.
    Unsubscribe {
        /// Joins the answer to this.
        id: Cow<'a, str>,
        /// What is no longer watched.
        scope: Cow<'a, str>,
    },
}

/// The members of `subscribe` and `publish` frames that apply only to some sources.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ChannelOptions<'a> {
    /// An id that the subscriber chose, by which a publisher can exclude it.
    pub client: Option<Cow<'a, str>>,
    /// The `client` that must not receive the published event.
    pub exclude: Option<Cow<'a, str>>,
    /// Makes a repeated `publish` frame publish nothing.
    pub idempotency_key: Option<Cow<'a, str>>,
    /// True to receive small document bodies with their changes.
    pub inline: bool,
    /// How many retained events the subscription begins with.
    pub last: Option<u64>,
    /// True for a backend that subscribes without becoming a member.
    pub observe: bool,
    /// True if frames may name the subscription by a short name, in place of a long scope.
    pub short: bool,
}

/// Why a frame is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FrameError {
    /// Not a JSON object, or a member stands there twice.
    #[error("frame must be a valid JSON object with a `t` member and no duplicate members")]
    Malformed,
    /// A member has another type than it must.
    #[error("`{0}` must be {1}")]
    Mistyped(&'static str, &'static str),
    /// A member that this kind must have is absent.
    #[error("frame is missing `{0}`")]
    Missing(&'static str),
    /// Nested too deep.
    #[error("frame exceeds {SYNC_DEPTH_MAX} levels of nesting")]
    TooDeep,
    /// A text is longer than it may be.
    #[error("`{0}` exceeds {max} bytes", max = member_len_max(.0))]
    TooLong(&'static str),
    /// Too many values.
    #[error("frame exceeds {SYNC_VALUES_MAX} JSON values")]
    TooManyValues,
    /// A kind that nobody knows.
    #[error("unknown frame type in `t`")]
    UnknownKind,
    /// A version that is not spoken.
    #[error("unsupported sync protocol version; set `v` to 1")]
    Version,
}

/// Every member of every kind: one pass over the text, whatever the order.
#[derive(Debug, Deserialize)]
struct Members<'a> {
    #[serde(borrow)]
    t: Cow<'a, str>,
    v: Option<u64>,
    #[serde(borrow)]
    id: Option<Cow<'a, str>>,
    #[serde(borrow)]
    scope: Option<Cow<'a, str>>,
    #[serde(borrow)]
    since: Option<Cow<'a, str>>,
    min_gap_ms: Option<u64>,
    #[serde(borrow)]
    meta: Option<&'a RawValue>,
    #[serde(borrow)]
    channel: Option<Cow<'a, str>>,
    #[serde(borrow)]
    event: Option<Cow<'a, str>>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
    #[serde(borrow)]
    token: Option<Cow<'a, str>>,
    #[serde(borrow)]
    build: Option<Cow<'a, str>>,
    #[serde(borrow)]
    client: Option<Cow<'a, str>>,
    #[serde(borrow)]
    exclude: Option<Cow<'a, str>>,
    #[serde(borrow)]
    idempotency_key: Option<Cow<'a, str>>,
    inline: Option<bool>,
    last: Option<u64>,
    observe: Option<bool>,
    short: Option<bool>,
}

impl<'a> ClientFrame<'a> {
    /// Reads the text of a message. With the error comes the frame's id, if that much could be
    /// read, so that the answer can name it.
    pub fn parse(text: &'a str) -> Result<Self, (FrameError, Option<String>)> {
        Self::parse_with_options(text).map(|(frame, _)| frame)
    }

    /// Like [`parse`](Self::parse), and also returns the frame's channel options.
    pub fn parse_with_options(
        text: &'a str,
    ) -> Result<(Self, ChannelOptions<'a>), (FrameError, Option<String>)> {
        shape::check(text).map_err(|error| (error, None))?;
        // Serde would also accept an array of the members in declaration order.
        if !text.trim_ascii_start().starts_with('{') {
            return Err((FrameError::Malformed, None));
        }
        let mut members: Members<'a> = serde_json::from_str(text).map_err(|_| mistyped(text))?;
        let id = members
            .id
            .as_deref()
            .filter(|id| id.len() <= SYNC_ID_LEN_MAX);
        let id = id.map(str::to_owned);
        let options = ChannelOptions {
            client: members.client.take(),
            exclude: members.exclude.take(),
            idempotency_key: members.idempotency_key.take(),
            inline: members.inline == Some(true),
            last: members.last,
            observe: members.observe == Some(true),
            short: members.short == Some(true),
        };
        Ok((members.into_frame().map_err(|error| (error, id))?, options))
    }
}

/// What is wrong with a text that is no frame, and its id.
fn mistyped(text: &str) -> (FrameError, Option<String>) {
    const TEXTS: [&str; 11] = [
        "t",
        "id",
        "scope",
        "since",
        "channel",
        "event",
        "token",
        "build",
        "client",
        "exclude",
        "idempotency_key",
    ];
    const NUMBERS: [&str; 3] = ["last", "min_gap_ms", "v"];
    const FLAGS: [&str; 3] = ["observe", "inline", "short"];
    let Ok(members) = serde_json::from_str::<HashMap<String, &RawValue>>(text) else {
        return (FrameError::Malformed, None);
    };
    let is_other = |name: &str, fits: fn(&str) -> bool| {
        let value = members.get(name).map(|value| value.get());
        value.is_some_and(|value| value != "null" && !fits(value))
    };
    let is_text = |value: &str| value.starts_with('"');
    let is_number = |value: &str| value.parse::<u64>().is_ok();
    let is_flag = |value: &str| matches!(value, "true" | "false");
    let text = TEXTS.into_iter().find(|name| is_other(name, is_text));
    let number = NUMBERS.into_iter().find(|name| is_other(name, is_number));
    let flag = FLAGS.into_iter().find(|name| is_other(name, is_flag));
    let error = match (text, number, flag) {
        (Some(name), ..) => FrameError::Mistyped(name, "a string"),
        (_, Some(name), _) => FrameError::Mistyped(name, "a non-negative integer"),
        (.., Some(name)) => FrameError::Mistyped(name, "true or false"),
        (None, None, None) => FrameError::Malformed,
    };
    let id = members.get("id");
    let id = id.and_then(|id| serde_json::from_str::<String>(id.get()).ok());
    (error, id.filter(|id| id.len() <= SYNC_ID_LEN_MAX))
}

impl<'a> Members<'a> {
    fn into_frame(self) -> Result<ClientFrame<'a>, FrameError> {
        self.check_lengths()?;
        let id = self.id.ok_or(FrameError::Missing("id"));
        let scope = self.scope.ok_or(FrameError::Missing("scope"));
        Ok(match &*self.t {
            "beat" => ClientFrame::Beat,
            "hello" if self.v.is_some_and(|version| version != VERSION) => {
                return Err(FrameError::Version);
            }
            "hello" => ClientFrame::Hello {
                build: self.build,
                token: self.token,
            },
            "publish" => ClientFrame::Publish {
                id: id?,
                channel: self.channel.ok_or(FrameError::Missing("channel"))?,
                event: self.event.ok_or(FrameError::Missing("event"))?,
                data: self.data,
            },
            "subscribe" => ClientFrame::Subscribe {
                id: id?,
                scope: scope?,
                since: self.since,
                min_gap_ms: self.min_gap_ms,
                meta: self.meta,
            },
            "token" => ClientFrame::Token {
                token: self.token.ok_or(FrameError::Missing("token"))?,
            },
            "unsubscribe" => ClientFrame::Unsubscribe {
                id: id?,
                scope: scope?,
            },
            "ack" | "changes" | "error" | "events" | "gap" | "patch" | "presence" | "reconnect"
            | "records" | "snapshot" | "update-available" => ClientFrame::Ignored,
            _ => return Err(FrameError::UnknownKind),
        })
    }

    fn check_lengths(&self) -> Result<(), FrameError> {
        let bounded = [
            ("id", &self.id),
            ("scope", &self.scope),
            ("since", &self.since),
            ("channel", &self.channel),
            ("event", &self.event),
            ("token", &self.token),
            ("build", &self.build),
        ];
        match bounded
            .into_iter()
            .find(|(name, value)| value.as_deref().map_or(0, str::len) > member_len_max(name))
        {
            Some((name, _)) => Err(FrameError::TooLong(name)),
            None => Ok(()),
        }
    }
}

fn member_len_max(name: &str) -> usize {
    match name {
        "id" => SYNC_ID_LEN_MAX,
        "token" => SYNC_TOKEN_LEN_MAX,
        _ => SYNC_WORD_LEN_MAX,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn error(text: &str) -> FrameError {
        ClientFrame::parse(text).unwrap_err().0
    }

    #[test]
    fn unknown_members_and_the_order_say_nothing() {
        let text = r#"{"x":{"y":[1]},"scope":"doc:\u002fnotes/","id":"1","t":"subscribe"}"#;
        let Ok(ClientFrame::Subscribe {
            id,
            scope,
            since,
            min_gap_ms,
            meta,
        }) = ClientFrame::parse(text)
        else {
            panic!("a subscribe");
        };
        assert_eq!((&*id, &*scope), ("1", "doc:/notes/"));
        assert_eq!((since, min_gap_ms), (None, None));
        assert!(meta.is_none());
    }

    #[test]
    fn kinds_of_the_server_are_passed_over_and_unknown_ones_named() {
        let ignored = ClientFrame::parse(r#"{"t":"presence","members":[]}"#);
        assert!(matches!(ignored, Ok(ClientFrame::Ignored)));
        let (error, id) = ClientFrame::parse(r#"{"t":"dance","id":"7"}"#).unwrap_err();
        assert_eq!((error, id.as_deref()), (FrameError::UnknownKind, Some("7")));
    }

    #[test]
    fn what_is_no_frame_is_refused_by_name() {
        let cases = [
            (r#"{"t":"hello","v":2}"#, FrameError::Version),
            (
                r#"{"t":"hello","v":1.5}"#,
                FrameError::Mistyped("v", "a non-negative integer"),
            ),
            (
                r#"{"t":"subscribe","id":"1"}"#,
                FrameError::Missing("scope"),
            ),
            (
                r#"{"t":"subscribe","scope":"/"}"#,
                FrameError::Missing("id"),
            ),
            (
                r#"{"t":"subscribe","id":1,"scope":"/"}"#,
                FrameError::Mistyped("id", "a string"),
            ),
            (
                r#"{"t":"subscribe","id":"1","scope":"/","min_gap_ms":-1}"#,
                FrameError::Mistyped("min_gap_ms", "a non-negative integer"),
            ),
            (
                r#"{"t":"subscribe","id":"1","scope":"/","min_gap_ms":NaN}"#,
                FrameError::Malformed,
            ),
            (r#"{"t":"beat","t":"beat"}"#, FrameError::Malformed),
            (r#"{"t":"beat","id":"\ud800"}"#, FrameError::Malformed),
            (r#"{"t":"beat"} x"#, FrameError::Malformed),
            (r#"["t","beat"]"#, FrameError::Malformed),
            ("", FrameError::Malformed),
        ];
        for (text, expected) in cases {
            assert_eq!(error(text), expected, "{text}");
        }
        let (_, id) = ClientFrame::parse(r#"{"t":"token","id":"7","token":5}"#).unwrap_err();
        assert_eq!(id.as_deref(), Some("7"), "the answer names its request");
        let array = format!(r#"["beat"{}]"#, ",null".repeat(11));
        assert_eq!(error(&array), FrameError::Malformed);
        let long = format!(
            r#"{{"t":"beat","id":"{}"}}"#,
            "x".repeat(SYNC_ID_LEN_MAX + 1)
        );
        assert_eq!(error(&long), FrameError::TooLong("id"));
    }

    #[test]
    fn hostile_data_stays_the_text_it_is() {
        let data = r#"{"__proto__":1,"constructor":{"a":1,"a":2},"n":-0,"m":1e400,"s":"\ud800"}"#;
        let text =
            format!(r#"{{"t":"publish","id":"1","channel":"room","event":"e","data":{data}}}"#);
        let Ok(ClientFrame::Publish {
            data: Some(kept), ..
        }) = ClientFrame::parse(&text)
        else {
            panic!("a publish");
        };
        assert_eq!(kept.get(), data);
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "\\PC{0,200}") {
            let _ = ClientFrame::parse(&text);
        }

        #[test]
        fn nothing_like_json_makes_it_panic(text in "[\\[\\]{}\",:\\\\ut0-9e.-]{0,200}") {
            let _ = ClientFrame::parse(&text);
        }
    }
}
