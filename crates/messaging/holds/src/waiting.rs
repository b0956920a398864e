//! A request that is held until there is an answer for it.
//!
//! A publication answers it, with its own `http-response` or as events; else it gets what its back
//! end said in the first place, at the latest after its timeout. A client that comes with the
//! position of its last answer, or whose back end says what it answered after, is told at once
//! what was published since. Where that can't be said it gets the back end's own answer, which is
//! the state as of now, with the reason (P3).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use feed::Outlet;
use json_patch::Patch;
use wire::{Cursor, GapReason, Seq};

use crate::filter::{self, LastIds};
use crate::frame::Frame;
use crate::hub::{Hub, Receiver, Since};
use crate::instruction::{Hold, Joining};
use crate::item::{Response, ResponseBody, Variant, has_all};
use crate::limits::{ANSWER_BYTES_MAX, MISSED_PAUSE};
use crate::terms::Terms;
use crate::watch::{Next, Watch};

/// A request that is held until there is an answer for it.
#[derive(Debug)]
pub struct Waiting {
    watch: Watch,
    _receiver: Receiver,
    joinings: Joinings,
    terms: Terms,
    /// The head of the hub when the hold was granted.
    granted: Seq,
    /// The back end's response already reflects the hints up to here.
    hints_done: Seq,
    until: Duration,
    missed: Option<GapReason>,
}

/// The answer to a request that waited.
#[derive(Debug)]
pub struct Answered {
    /// What it is.
    pub reply: Reply,
    /// Everything up to here is told with it.
    pub cursor: Cursor,
}

/// What a request is answered with.
#[derive(Debug)]
pub enum Reply {
    /// What its back end said in the first place.
    Own {
        /// Why there may be more that was not told.
        missed: Option<GapReason>,
    },
    /// Events, as their body.
    Events(Bytes),
    /// What was published as an answer.
    Response(Box<Response>),
}

#[derive(Debug)]
struct Joinings(Vec<Joining>);

impl Waiting {
    /// Begins to wait on the channels of `hold`, of which there is at least one.
    pub fn begin(
        hub: &Hub,
        hold: Hold,
        terms: Terms,
        since: &Since<'_>,
        outlet: &Arc<Outlet>,
        now: Duration,
    ) -> Self {
        let presented = match since {
            Since::After(cursor) => Some((*cursor).clone()),
            Since::Head | Since::Malformed => None,
        };
        let mut missed = matches!(since, Since::Malformed).then_some(GapReason::Malformed);
        let begins = hold.channels.iter().map(|joining| {
            let id = joining.prev_id.as_deref();
            let known = id.and_then(|id| hub.after_id(&joining.channel, id));
            if known.is_none() && id.is_some() && hub.knows_ids(&joining.channel) {
                missed = Some(GapReason::TooOld);
            }
            (joining.channel.clone(), known.or_else(|| presented.clone()))
        });
        let begins: Vec<_> = begins.collect();
        let following = hub.follow_each(&begins, outlet);
        missed = missed.or(following.missed);
        let channels = following.watch.channels().clone();
        Self {
            watch: following.watch,
            _receiver: hub.receiver(channels),
            joinings: Joinings(hold.channels),
            terms,
            granted: following.cursor.seq,
            hints_done: Seq::ZERO,
            until: now + missed.map_or(hold.timeout, |_| MISSED_PAUSE),
            missed,
        }
    }

    /// Continues a long poll whose request was repeated after a hint, when the hub was at `head`.
    /// It ignores the hints up to there, and keeps its first deadline, `until`.
    pub fn continue_after_hint(&mut self, head: Seq, until: Duration) {
        self.hints_done = head;
        self.until = self.until.min(until);
    }

    /// The answer, if there is one at `now`. It is final.
    pub fn step(&mut self, now: Duration) -> Option<Answered> {
        let mut events = Vec::new();
        let mut cursor = None;
        while events.len() < ANSWER_BYTES_MAX {
            let frame = match self.watch.next() {
                // The next request resumes after these events and finds the rest.
                Next::Closed | Next::Gap { .. } if cursor.is_some() => break,
                Next::Closed => return Some(self.own(self.missed)),
                Next::Frame(frame) => frame.for_hold(self.granted),
                Next::Gap { reason, .. } => return Some(self.own(Some(reason))),
                Next::Idle => break,
            };
            match self.reply(&frame) {
                None => {}
                Some(Reply::Events(event)) => {
                    events.extend_from_slice(&event);
                    cursor = Some(frame.cursor().clone());
                }
                Some(reply) if events.is_empty() => {
                    let cursor = frame.cursor().clone();
                    return Some(Answered { reply, cursor });
                }
                // It answers the next request.
                Some(_) => break,
            }
        }
        if let Some(cursor) = cursor {
            let reply = Reply::Events(events.into());
            return Some(Answered { reply, cursor });
        }
        (self.until <= now).then(|| self.own(self.missed))
    }

    /// The gap before the start of the hold. It must be reported with every kind of reply.
    pub const fn gap(&self) -> Option<GapReason> {
        self.missed
    }

    /// When it is answered in any case.
    pub const fn until(&self) -> Duration {
        self.until
    }

    fn own(&self, missed: Option<GapReason>) -> Answered {
        Answered {
            reply: Reply::Own { missed },
            cursor: self.watch.position(),
        }
    }

    fn reply(&self, frame: &Frame) -> Option<Reply> {
        let item = frame.item()?;
        let joinings = &self.joinings;
        let joining = joinings
            .0
            .iter()
            .find(|joining| joining.channel == *frame.channel())?;
        let session = &self.terms.session;
        if !filter::lets_pass(&joining.filters, &item.meta, session, joinings) {
            return None;
        }
        let mut reply = None;
        for variant in &item.variants {
            match variant {
                Variant::End(wanted) if has_all(session, wanted) => {
                    return Some(Reply::Own { missed: None });
                }
                Variant::Event(said) => {
                    reply = self.terms.event(frame, said).map(Reply::Events);
                }
                // An event in the same item makes the hint redundant.
                Variant::Response(response)
                    if response.is_hint()
                        && (reply.is_some() || frame.cursor().seq <= self.hints_done) => {}
                Variant::Response(response) => {
                    return Some(Reply::Response(Box::new(response.clone())));
                }
                _ => {}
            }
        }
        reply
    }
}

impl Response {
    /// Its body, where `own` is that of the request's own answer. Nothing if it is a patch that
    /// doesn't fit.
    pub fn body_over(&self, own: &[u8]) -> Option<Bytes> {
        let patch = match &self.body {
            ResponseBody::Bytes(bytes) => return Some(bytes.clone()),
            ResponseBody::Patch(patch) => patch,
        };
        let patch: Patch = serde_json::from_str(patch.get()).ok()?;
        let mut json = serde_json::from_slice(own).ok()?;
        json_patch::patch(&mut json, &patch).ok()?;
        serde_json::to_vec(&json).ok().map(Into::into)
    }
}

impl LastIds for Joinings {
    fn last_id(&self, channel: &str) -> Option<&str> {
        let joining = self.0.iter().find(|it| it.channel.as_str() == channel);
        joining?.prev_id.as_deref()
    }

    fn follows(&self, channel: &str) -> bool {
        self.0.iter().any(|it| it.channel.as_str() == channel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::item::{Meta, parse_items};
    use crate::{Channel, Dialect, Instruction, Limits};

    const SECOND: Duration = Duration::from_secs(1);

    fn publish(hub: &Hub, format: &str) {
        let json = format!(r#"{{"items":[{{"channel":"c",{format}}}]}}"#);
        let items = parse_items(json.as_bytes()).unwrap();
        hub.publish(items, Duration::ZERO).unwrap();
    }

    fn wait(hub: &Hub, channel: &str, since: &Since<'_>) -> Waiting {
        let mut headers = http::HeaderMap::new();
        headers.insert("grip-hold", "response".parse().unwrap());
        headers.insert("grip-channel", channel.parse().unwrap());
        let taken = Instruction::take(http::StatusCode::OK, &mut headers);
        let Ok(Instruction::Hold(hold)) = taken else {
            panic!("{taken:?}");
        };
        let terms = Terms {
            dialect: Dialect::Grip,
            is_sse: false,
            keep_alive: None,
            session: Meta::new(),
        };
        Waiting::begin(hub, *hold, terms, since, &Outlet::new(), Duration::ZERO)
    }

    fn answer(waiting: &mut Waiting, now: Duration) -> Option<String> {
        Some(match waiting.step(now)?.reply {
            Reply::Own { missed } => format!("own {missed:?}"),
            Reply::Events(bytes) => String::from_utf8(bytes.to_vec()).unwrap(),
            Reply::Response(response) => {
                let body = response.body_over(br#"{"a":1}"#);
                format!("{} {body:?}", response.code)
            }
        })
    }

    fn hub() -> Hub {
        Hub::new(wire::Epoch::from_random([1; 6]), Limits::default())
    }

    #[test]
    fn a_request_waits_for_an_answer_and_no_other_item_is_one() {
        let hub = hub();
        let mut waiting = wait(&hub, "c", &Since::Head);
        publish(&hub, r#""http-stream":{"content":"x"}"#);
        assert_eq!(answer(&mut waiting, 54 * SECOND), None);
        assert_eq!(answer(&mut waiting, 55 * SECOND).unwrap(), "own None");
        let mut waiting = wait(&hub, "c", &Since::Head);
        publish(&hub, r#""http-response":{"code":201,"body":"first"}"#);
        publish(&hub, r#""http-response":{"body":"second"}"#);
        assert_eq!(
            answer(&mut waiting, SECOND).unwrap(),
            r#"201 Some(b"first")"#
        );
        let mut patched = wait(&hub, "c", &Since::Head);
        let patch = r#"[{"op":"replace","path":"/a","value":2}]"#;
        publish(
            &hub,
            &format!(r#""http-response":{{"body-patch":{patch}}}"#),
        );
        assert_eq!(
            answer(&mut patched, SECOND).unwrap(),
            r#"200 Some(b"{\"a\":2}")"#
        );
    }

    #[test]
    fn who_comes_back_with_a_position_is_answered_at_once_with_all_events_since() {
        let hub = hub();
        publish(&hub, r#""event":{"data":"1"}"#);
        let since = hub.head();
        publish(&hub, r#""event":{"data":"2"}"#);
        publish(&hub, r#""event":{"data":"3"}"#);
        let mut waiting = wait(&hub, "c", &Since::After(&since));
        let answered = waiting.step(Duration::ZERO).unwrap();
        assert_eq!(answered.cursor, hub.head());
        assert!(matches!(answered.reply, Reply::Events(body) if &body[..] == b"2\n3\n"));
        let mut waiting = wait(&hub, "c", &Since::After(&answered.cursor));
        assert_eq!(answer(&mut waiting, SECOND), None);
        assert_eq!(waiting.until(), Hold::TIMEOUT_DEFAULT);
    }

    #[test]
    fn a_prev_id_that_is_known_is_a_position_and_one_that_is_not_is_told() {
        let hub = hub();
        let mut waiting = wait(&hub, "c; prev-id=5", &Since::Head);
        assert_eq!(
            answer(&mut waiting, 2 * SECOND),
            None,
            "nothing speaks against it"
        );
        for id in [8, 9] {
            let body = format!(r#""id":"{id}","http-response":{{"body":"{id}"}}"#);
            publish(&hub, &body);
        }
        let mut waiting = wait(&hub, "c; prev-id=8", &Since::Head);
        assert_eq!(
            answer(&mut waiting, Duration::ZERO).unwrap(),
            r#"200 Some(b"9")"#
        );
        let mut waiting = wait(&hub, "c; prev-id=5", &Since::Head);
        assert_eq!(answer(&mut waiting, Duration::ZERO), None);
        assert_eq!(answer(&mut waiting, SECOND).unwrap(), "own Some(TooOld)");
        let other = Channel::new("other").unwrap();
        assert_eq!(hub.receivers(&other), 0);
    }
}
