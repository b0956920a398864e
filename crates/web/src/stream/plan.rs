//! What a stream asks for, decided before anything is held for it.

use auth::{Caller, WatchRight};
use channels::{Reservation, Reserved, Verdict};
use holds::Channel;
use hyper::header::{HeaderMap, HeaderName};
use std::sync::Arc;
use std::time::{Duration, Instant};
use wire::{Cursor, DocumentScope, GapReason, Scope};

use super::hold::{HoldRight, Holding, Telling, hold_path};
use super::reader::{Rights, SCOPES_MAX};
use super::seated;
use super::voice::{Scopes, Voice};
use crate::call::{self, Call};
use crate::face::Face;
use crate::fanout::Manner;
use crate::fault::{Code, Fault};
use crate::query::Query;
use crate::who::Who;

/// The names under which a position comes in a query: those of clients that can't set a header.
pub(crate) const SINCE: [&str; 4] = ["since", "last_event_id", "lastEventId", "lastEventID"];

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// A stream that may be had.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) manner: Manner,
    pub(crate) source: Source,
    pub(crate) since: Since,
    /// When the stream ends at the latest, if that is sooner than others do.
    pub(crate) ends: Option<Instant>,
}

/// What is followed.
#[derive(Debug)]
pub(crate) enum Source {
    /// A topic of a channel.
    Channel(Box<Joining>),
    /// Documents, by their scopes in order.
    Documents(Vec<WatchRight>),
    /// Channels of held streams.
    Hold(Box<Holding>),
}

/// A seat that was granted and not yet taken.
#[derive(Debug)]
pub(crate) struct Joining {
    pub(crate) socket: channels::Socket,
    pub(crate) reservation: Reservation,
    pub(crate) verdict: Verdict,
    /// Whose it is.
    pub(crate) who: Who,
}

/// Where a watch begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Since {
    /// After this.
    After(Cursor),
    /// Now.
    Head,
    /// Something was sent that is no position: the watch begins now, with a gap.
    Malformed,
}

impl Since {
    /// Reads either spelling of a position.
    pub(crate) fn parse(text: &str) -> Self {
        let cursor = text.parse().or_else(|_| Cursor::from_event_id(text));
        cursor.map_or(Self::Malformed, Self::After)
    }

    /// The position, if it is one.
    pub(crate) const fn cursor(&self) -> Option<&Cursor> {
        match self {
            Self::After(cursor) => Some(cursor),
            Self::Head | Self::Malformed => None,
        }
    }

    /// The same position for the hub of held streams.
    pub(crate) const fn for_holds(&self) -> holds::Since<'_> {
        match self {
            Self::After(cursor) => holds::Since::After(cursor),
            Self::Head => holds::Since::Head,
            Self::Malformed => holds::Since::Malformed,
        }
    }

    /// What whoever joined a channel so has missed, if that can't be told.
    pub(crate) fn missed(&self, joined: &channels::Joined) -> Option<GapReason> {
        let tells_gaps = || joined.topic.declaration().tells_gaps();
        match joined.start {
            channels::Start::Gap(reason) => Some(reason),
            channels::Start::Fresh if *self == Self::Malformed && tells_gaps() => {
                Some(GapReason::Malformed)
            }
            channels::Start::Fresh | channels::Start::Resumed => None,
        }
    }
}

/// Decides what `call` may follow.
pub(super) async fn make(call: &Call, voice: Voice) -> Result<Plan, Fault> {
    let scopes = scopes(call)?;
    let since = since(call.headers(), &call.query)?;
    let min_gap = call.query.number("min_gap_ms", 0..=u64::MAX)?.unwrap_or(0);
    let manner = |scopes: Scopes| Manner {
        voice: voice.clone(),
        scopes,
        caller: call.who.caller.clone(),
        min_gap: Duration::from_millis(min_gap).min(call.face.limits.streams.min_gap_max),
    };
    if let [Scope::Channel(scope)] = &scopes[..] {
        let joining = join(call, scope).await?;
        let text = Arc::from(joining.reservation.topic().as_str());
        return Ok(Plan {
            manner: Manner {
                caller: Caller::anonymous(),
                min_gap: Duration::ZERO,
                ..manner(Arc::from([text]))
            },
            source: Source::Channel(Box::new(joining)),
            since,
            ends: seated::ends(&call.face, &call.who.claims),
        });
    }
    if scopes.iter().all(|scope| matches!(scope, Scope::Hold(_))) {
        let names = scopes.iter().map(ToString::to_string).map(Arc::from);
        let holding = follow(&call.face, &call.who.caller, &scopes, since)?;
        return Ok(Plan {
            manner: Manner {
                min_gap: Duration::ZERO,
                ..manner(names.collect())
            },
            source: Source::Hold(Box::new(holding)),
            since: Since::Head,
            ends: None,
        });
    }
    let mut rights = Vec::new();
    let mut texts: Vec<Arc<str>> = Vec::new();
    for scope in scopes {
        let Scope::Document(scope) = scope else {
            return Err(Fault::detailed(
                Code::ManyFeeds,
                "channels and held streams have positions of their own: give each kind a stream",
            ));
        };
        let text = Arc::from(Scope::Document(scope.clone()).to_string());
        if !texts.contains(&text) {
            texts.push(text);
            rights.push(right(call, scope)?);
        }
    }
    Ok(Plan {
        manner: manner(texts.into()),
        source: Source::Documents(rights),
        since,
        ends: None,
    })
}

fn scopes(call: &Call) -> Result<Vec<Scope>, Fault> {
    let bad = |detail: String| Fault::detailed(Code::BadParameter, detail);
    let texts: Vec<&str> = call.query.all("scope").collect();
    if texts.is_empty() {
        return Err(bad("`scope` is missing".to_owned()));
    }
    if texts.len() > SCOPES_MAX {
        return Err(bad(format!(
            "one stream follows at most {SCOPES_MAX} scopes"
        )));
    }
    let read = |text: &&str| {
        text.parse()
            .map_err(|error| bad(format!("`{text}`: {error}")))
    };
    texts.iter().map(read).collect()
}

/// The header goes before the query: a browser sends it with what the URL said at first.
fn since(headers: &HeaderMap, query: &Query) -> Result<Since, Fault> {
    if let Some(id) = headers.get(LAST_EVENT_ID)
        && !id.is_empty()
    {
        return Ok(id.to_str().map_or(Since::Malformed, Since::parse));
    }
    for name in SINCE {
        if let Some(text) = query.one(name)?.filter(|text| !text.is_empty()) {
            return Ok(Since::parse(text));
        }
    }
    Ok(Since::Head)
}

fn right(call: &Call, scope: DocumentScope) -> Result<WatchRight, Fault> {
    let grants = call.face.authority.current();
    WatchRight::admit(&grants, call.who.caller.clone(), scope, call.face.now())
        .map_err(call::denied)
}

async fn join(call: &Call, scope: &wire::ChannelScope) -> Result<Joining, Fault> {
    let face = &call.face;
    let hub = face.streams.channels.as_ref();
    let hub = hub.ok_or_else(closed_channel)?;
    let who = &call.who;
    let session = face.streams.session();
    let socket = hub.open(&session, who.claims.clone());
    let reserved = socket.reserve(scope, face.streams.now()).map_err(refused)?;
    let Reserved::New(reservation) = reserved else {
        return Err(Code::Internal.into());
    };
    let verdict = match reservation.decide() {
        channels::Decision::Made(verdict) => verdict,
        channels::Decision::Ask(question) => face.ask(&question, who).await,
    };
    hub.permit(verdict).map_err(refused)?;
    Ok(Joining {
        socket,
        reservation,
        verdict,
        who: who.clone(),
    })
}

/// What `caller` may follow of the channels of held streams that `scopes` name.
pub(crate) fn follow(
    face: &Face,
    caller: &Caller,
    scopes: &[Scope],
    since: Since,
) -> Result<Holding, Fault> {
    let hub = face.streams.holds.clone().ok_or(Code::NotFound)?;
    let mut channels: Vec<Channel> = Vec::new();
    let mut paths = Vec::new();
    for scope in scopes {
        let Scope::Hold(name) = scope else {
            return Err(Code::ManyFeeds.into());
        };
        let bad = |error: holds::ChannelError| Fault::detailed(Code::BadScope, error.to_string());
        let channel = Channel::new(name).map_err(bad)?;
        if !channels.contains(&channel) {
            paths.push(hold_path(name).map_err(|_| Code::NotPermitted)?);
            channels.push(channel);
        }
    }
    let right = HoldRight {
        caller: caller.clone(),
        paths,
    };
    let grants = face.authority.current();
    let time = face.now();
    let rights = Rights {
        grants: &grants,
        time,
    };
    right.check(rights).map_err(call::denied)?;
    let channels: Arc<[Channel]> = channels.into();
    Ok(Holding {
        receiver: hub.receiver(channels.clone()),
        hub,
        channels,
        telling: Telling::Events(Arc::new(right)),
        presented: None,
        since,
    })
}

/// The refusal of a channel. Not declared, bad params, denied: it says all of them, and so nothing
/// of what there is (C19).
pub(crate) fn closed_channel() -> Fault {
    let detail = "no channel of this name and these params is open to the caller";
    Fault::detailed(Code::NotPermitted, detail)
}

/// A refusal of the channels as a fault.
pub(crate) fn refused(refusal: channels::Refusal) -> Fault {
    use channels::Refusal;
    match refusal {
        Refusal::NotPermitted => closed_channel(),
        Refusal::Leaving => Code::Draining.into(),
        Refusal::Dropped | Refusal::Taken => Code::SubscriptionTaken.into(),
        Refusal::NodeTopics => Fault::detailed(
            Code::SubscriptionLimit,
            "the topics of all clients together are meant; `limits.channels.topics` allows more",
        ),
        Refusal::SocketTopics => Code::SubscriptionLimit.into(),
        Refusal::Undecided => Fault::new(Code::PolicyUndecided).retry_after(call::RETRY_SOON),
        Refusal::UndeclaredEvent => Code::UndeclaredEvent.into(),
    }
}
