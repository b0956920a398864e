//! What the head of a back end's answer asks for.
//!
//! Fields of either dialect are taken out in every case, so that no client sees them. An M0
//! instruction that can't be followed is none, and worth a line in the log: under another server
//! such fields do nothing either.
//! A GRIP instruction that can't be followed is a [`Fault`], since its body is often not meant for
//! a client. Sources: the documentation of m0serve and the GRIP specification, with the behaviour
//! of pushpin 1.36 where that is silent.

mod body;
mod encoding;
mod grip;
mod parameters;

use std::time::Duration;

use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use thiserror::Error;
use wire::Scope;

use crate::channel::{Channel, ChannelError};
use crate::item::Meta;
use crate::keep_alive::KeepAlive;
use crate::limits::{CHANNEL_FILTERS_MAX, HOLD_CHANNELS_MAX};

pub use body::Answer;
use encoding::decode_header;
pub(crate) use grip::FILTERS;

/// Whose words an instruction is in, and whose the ids of a stream are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Dialect {
    /// GRIP's `Grip-*`: ids are the back end's.
    Grip,
    /// `M0-*`: ids are ours.
    M0,
}

/// What becomes of an answer.
#[derive(Clone, Debug)]
pub enum Instruction {
    /// Something is held.
    Hold(Box<Hold>),
    /// The instruction is the answer's body, for [`Hold::from_body`].
    InBody,
    /// The body is published to the hold's finite stream, which the client reads.
    Resumable(Box<Hold>),
    /// The answer goes to the client.
    Pass,
    /// So it does, though its back end wanted a hold of ours: this is why there is none.
    Void(Fault),
}

/// What is held, and on what.
#[derive(Clone, Debug)]
pub struct Hold {
    /// Whose words it is in.
    pub dialect: Dialect,
    /// What is held.
    pub mode: Mode,
    /// The channels that it follows.
    pub channels: Vec<Joining>,
    /// What else it follows; its channels are none then.
    pub scopes: Vec<Scope>,
    /// What is said in a silence.
    pub keep_alive: Option<KeepAlive>,
    /// When a request that waits is answered anyway.
    pub timeout: Duration,
    /// What is known of the session.
    pub session: Meta,
    /// Where more of the stream is to be had.
    pub next: Option<Link>,
    /// Where to say that the client left.
    pub gone: Option<Box<str>>,
    /// The status for the client, where the answer could not carry it.
    pub status: Option<Status>,
    /// The fields that the client sees, if not all.
    pub exposed: Option<Vec<HeaderName>>,
    /// The name or the data of the last event of a resumable response that is complete.
    pub final_event: Option<String>,
}

/// What is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// A finite stream, which is the hold's only channel.
    Finite,
    /// Nothing: the body goes on with that of the next link.
    Link,
    /// A request, until there is an answer for it.
    Response,
    /// A WebSocket.
    Socket,
    /// The body of the answer.
    Stream,
}

/// One channel of a hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joining {
    /// Which.
    pub channel: Channel,
    /// The item that the answer was made after.
    pub prev_id: Option<Box<str>>,
    /// The filters that its items pass.
    pub filters: Vec<Box<str>>,
}

/// Where more of a stream is to be had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// A URL, relative to the request's.
    pub uri: Box<str>,
    /// How long the stream may be silent before it is asked.
    pub timeout: Duration,
}

/// A status with its words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The code.
    pub code: StatusCode,
    /// The words.
    pub reason: Option<Box<str>>,
}

/// Why an instruction can't be followed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Fault {
    /// Both dialects at once.
    #[error("response mixes GRIP instructions with M0-Hold or Tidings-Hold; use only one")]
    BothDialects,
    /// The name of a channel is bad.
    #[error(transparent)]
    Channel(#[from] ChannelError),
    /// A field or member can't be read.
    #[error("invalid {0}")]
    Field(&'static str),
    /// A channel has too many filters.
    #[error("a channel has more than {CHANNEL_FILTERS_MAX} filters")]
    Filters,
    /// The hold has more than this many channels.
    #[error("hold has more than {0} channels (`holds.channels_per_hold`)")]
    Many(usize),
    /// Documents and channels on one stream.
    #[error("Tidings-Hold cannot mix `hold:` scopes with other scopes")]
    Mixed,
    /// Nobody could publish to it.
    #[error("hold has no channel; set Grip-Channel or M0-Channel")]
    NoChannel,
    /// A finite hold names several channels.
    #[error("a finite hold reads one stream; name only one in M0-Channel")]
    NotOneStream,
    /// `Tidings-Resumable` is on a response that it cannot apply to.
    #[error("Tidings-Resumable needs Content-Type: text/event-stream")]
    NotResumable,
    /// It is in a body whose status is not 200.
    #[error("an application/grip-instruct response must have status 200")]
    Status,
    /// The filter is not known; to pass it over could show what should not be seen.
    #[error("unknown filter {0:?}")]
    UnknownFilter(Box<str>),
    /// The mode is not known.
    #[error(
        "hold mode must be one of `stream`, `response` (GRIP), `finite` or `websocket` (M0-Hold)"
    )]
    UnknownMode,
}

const M0_HOLD: &str = "m0-hold";
const M0_CHANNEL: &str = "m0-channel";
const TIDINGS_FINAL_EVENT: &str = "tidings-final-event";
const TIDINGS_HOLD: &str = "tidings-hold";
const TIDINGS_RESUMABLE: &str = "tidings-resumable";
const TIDINGS_SESSION: &str = "tidings-session";

impl Instruction {
    /// Reads and takes out what `headers` instruct.
    pub fn take(status: StatusCode, headers: &mut HeaderMap) -> Result<Self, Fault> {
        let fields = Fields::take_from(headers);
        let is_grip = fields.has(grip::HOLD) || fields.has(grip::LINK);
        let is_own = fields.has(M0_HOLD) || fields.has(TIDINGS_HOLD);
        if grip::is_in_body(headers) {
            return match status {
                StatusCode::OK => Ok(Self::InBody),
                _ => Err(Fault::Status),
            };
        }
        match (is_grip, is_own) {
            (true, true) => Err(Fault::BothDialects),
            (true, false) => grip::read(&fields),
            (false, true) if status == StatusCode::OK => own(&fields),
            (false, false) if status == StatusCode::OK && fields.has(TIDINGS_RESUMABLE) => {
                let hold = resumable(&fields, headers).map(Box::new);
                Ok(hold.map_or_else(Self::Void, Self::Resumable))
            }
            (false, _) => match (grip::status(&fields)?, grip::exposed(&fields)?) {
                (None, None) => Ok(Self::Pass),
                (status, exposed) => Ok(Self::Hold(Box::new(Hold {
                    status,
                    exposed,
                    ..Hold::new(Dialect::Grip, Mode::Link)
                }))),
            },
        }
    }

    /// Takes out what `headers` instruct where nobody follows it: beside the head of an answer.
    pub fn strip(headers: &mut HeaderMap) {
        Fields::take_from(headers);
    }
}

impl Hold {
    /// How long a request waits if nobody says it.
    pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(55);

    /// A stream on `channel` whose ids are ours.
    pub fn on(channel: Channel) -> Self {
        Self {
            channels: vec![Joining::new(channel)],
            ..Self::new(Dialect::M0, Mode::Stream)
        }
    }

    fn new(dialect: Dialect, mode: Mode) -> Self {
        Self {
            dialect,
            mode,
            channels: Vec::new(),
            scopes: Vec::new(),
            keep_alive: None,
            timeout: Self::TIMEOUT_DEFAULT,
            session: Meta::new(),
            next: None,
            gone: None,
            status: None,
            exposed: None,
            final_event: None,
        }
    }

    /// True if the stream is told what all others on its channels are, so that they can be told
    /// together: no filter looks at its session, and no link is asked on its behalf.
    pub fn is_plain(&self) -> bool {
        let has_order =
            |joining: &Joining| joining.prev_id.is_some() || !joining.filters.is_empty();
        let rhythm = self.keep_alive.as_ref().map(|keep_alive| keep_alive.rhythm);
        self.next.is_none()
            && self.gone.is_none()
            && rhythm != Some(crate::keep_alive::Rhythm::Interval)
            && !self.channels.iter().any(has_order)
    }

    /// Refuses what nobody could be served by.
    fn checked(self) -> Result<Self, Fault> {
        let too_many = |joining: &Joining| joining.filters.len() > CHANNEL_FILTERS_MAX;
        if self.channels.len() > HOLD_CHANNELS_MAX {
            return Err(Fault::Many(HOLD_CHANNELS_MAX));
        }
        if self.channels.iter().any(too_many) {
            return Err(Fault::Filters);
        }
        let needs_channel = matches!(self.mode, Mode::Response | Mode::Stream);
        if needs_channel
            && self.channels.is_empty()
            && self.scopes.is_empty()
            && self.next.is_none()
        {
            return Err(Fault::NoChannel);
        }
        Ok(self)
    }

    /// Adds a channel; one that is named twice is one.
    fn join(&mut self, joining: Joining) {
        let is_same = |own: &Joining| own.channel == joining.channel;
        if self.channels.len() <= HOLD_CHANNELS_MAX && !self.channels.iter().any(is_same) {
            self.channels.push(joining);
        }
    }
}

impl Joining {
    const fn new(channel: Channel) -> Self {
        Self {
            channel,
            prev_id: None,
            filters: Vec::new(),
        }
    }
}

/// The fields of both dialects, taken out of a head.
struct Fields(Vec<(HeaderName, String)>);

impl Fields {
    fn take_from(headers: &mut HeaderMap) -> Self {
        let is_ours = |name: &&HeaderName| {
            let name = name.as_str();
            name.starts_with("m0-")
                || name.starts_with("grip-")
                || name.starts_with("tidings-hold")
                || name == TIDINGS_FINAL_EVENT
                || name == TIDINGS_RESUMABLE
                || name == TIDINGS_SESSION
        };
        let names: Vec<HeaderName> = headers.keys().filter(is_ours).cloned().collect();
        let mut fields = Vec::new();
        for name in names {
            if let http::header::Entry::Occupied(entry) = headers.entry(name.clone()) {
                let (_, values) = entry.remove_entry_mult();
                fields.extend(values.map(|value| (name.clone(), decode_header(value.as_bytes()))));
            }
        }
        Self(fields)
    }

    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(own, _)| own.as_str() == name)
    }

    /// The values of all headers of that name.
    fn texts(&self, name: &str) -> Vec<&str> {
        let values = self.0.iter().filter(|(own, _)| own.as_str() == name);
        values.map(|(_, value)| value.as_str()).collect()
    }
}

/// An instruction in the words of M0 or our own.
fn own(fields: &Fields) -> Result<Instruction, Fault> {
    let hold = match fields.has(TIDINGS_HOLD) {
        true => scopes(fields),
        false => m0(fields),
    };
    match hold.and_then(Hold::checked) {
        Ok(hold) => Ok(Instruction::Hold(Box::new(hold))),
        // A client would take the view's empty body for a whole stream.
        Err(fault) if m0_mode(fields) == Ok(Mode::Finite) => Err(fault),
        Err(fault) => Ok(Instruction::Void(fault)),
    }
}

fn resumable(fields: &Fields, headers: &HeaderMap) -> Result<Hold, Fault> {
    let content_type = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    let media_type = content_type.and_then(|value| value.split(|byte| *byte == b';').next());
    if !media_type.is_some_and(|name| name.trim_ascii().eq_ignore_ascii_case(b"text/event-stream"))
    {
        return Err(Fault::NotResumable);
    }
    let [name] = fields.texts(TIDINGS_RESUMABLE)[..] else {
        return Err(Fault::Field("Tidings-Resumable"));
    };
    let final_event = match fields.texts(TIDINGS_FINAL_EVENT)[..] {
        [] => None,
        [event] => Some(event.trim().to_owned()),
        _ => return Err(Fault::Field("Tidings-Final-Event")),
    };
    Ok(Hold {
        mode: Mode::Finite,
        final_event,
        session: session(fields)?,
        ..Hold::on(Channel::new(name.trim())?)
    })
}

fn m0_mode(fields: &Fields) -> Result<Mode, Fault> {
    match fields.texts(M0_HOLD)[..] {
        [mode] if mode.trim().eq_ignore_ascii_case("finite") => Ok(Mode::Finite),
        [mode] if mode.trim().eq_ignore_ascii_case("stream") => Ok(Mode::Stream),
        [mode] if mode.trim().eq_ignore_ascii_case("websocket") => Ok(Mode::Socket),
        _ => Err(Fault::UnknownMode),
    }
}

fn m0(fields: &Fields) -> Result<Hold, Fault> {
    let mut hold = Hold::new(Dialect::M0, m0_mode(fields)?);
    let texts = fields.texts(M0_CHANNEL);
    for name in texts.into_iter().flat_map(parameters::names) {
        hold.join(Joining::new(Channel::new(&name)?));
    }
    if hold.channels.is_empty() {
        return Err(Fault::NoChannel);
    }
    if hold.mode == Mode::Finite && hold.channels.len() > 1 {
        return Err(Fault::NotOneStream);
    }
    hold.session = session(fields)?;
    Ok(hold)
}

fn scopes(fields: &Fields) -> Result<Hold, Fault> {
    let mut hold = Hold::new(Dialect::M0, Mode::Stream);
    for scope in fields.texts(TIDINGS_HOLD) {
        let scope = scope.trim();
        match scope.strip_prefix("hold:") {
            Some(channel) => hold.join(Joining::new(Channel::new(channel)?)),
            None => {
                let scope = scope.parse().map_err(|_| Fault::Field("Tidings-Hold"))?;
                hold.scopes.push(scope);
            }
        }
    }
    hold.session = session(fields)?;
    // One position has to say where all of them stand.
    match hold.channels.is_empty() || hold.scopes.is_empty() {
        true => Ok(hold),
        false => Err(Fault::Mixed),
    }
}

/// What the back end says of the session, in the words of `Grip-Set-Meta`.
fn session(fields: &Fields) -> Result<Meta, Fault> {
    const FAULT: &str = "Tidings-Session";
    let texts = fields.texts(TIDINGS_SESSION);
    grip::meta(&texts).map_err(|_| Fault::Field(FAULT))
}

#[cfg(test)]
mod tests;
