//! Subscriptions to `recording:ID` and `recording:ID/PART`.
//!
//! The ID is the whole capability, so they need no token. Their position is 0 at first, 1 after
//! `unsure`, and 2 after the last item. Each change of the page's mode adds 3, and so does an
//! ordinary `unsure` that replaces an unconfirmed one, and each stage of a verification.
//!
//! A scope such as `recording:failed/ID` reports what has become of a signal of `ID`. It has no
//! item, but receives the page's mode, so that a page which keeps retrying can be turned off.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use feed::{Notifier, Outlet, Token};
use matcher::Reason;
use quota::Account;
use serde_json::json;
use source::{
    Access, Batch, Code, Decision, Fault, Item, Kind, Opened, Principal, ReadStatus, Reader,
    Recheck, Replacement, ShareKey, Since, Snapshot, Start, Subscription,
};
use tokio::time::timeout;
use wire::{Cursor, Epoch, Seq};

use super::pacing::Outcome;
use super::page::{DueSignal, Status, Subscriber};
use super::request::is_part;
use super::verification::Stage;
use super::{follow, later};
use crate::config::Mode;
use crate::service::Rows;

pub(crate) const PREFIX: &str = "recording:";

const ID_LEN_MAX: usize = 128;

/// A subscription whose results take longer to read is acknowledged before they are followed.
const ACKNOWLEDGEMENT_WAIT: Duration = Duration::from_secs(5);

const LAST_STAGE: u64 = 2;

/// What a page says about a signal.
#[derive(Clone, Copy, Debug)]
pub(super) enum Report {
    /// Whether the response to its refetch differs from the previous one.
    Compared {
        is_different: bool,
    },
    Ended(Outcome),
}

/// The report in a scope, and the recording that it is about.
fn parse_report(scope: &str) -> Option<(Report, &str)> {
    let (word, target) = scope.strip_prefix(PREFIX)?.split_once('/')?;
    let report = match word {
        "unchanged" | "different" => Report::Compared {
            is_different: word == "different",
        },
        "failed" => Report::Ended(Outcome::Failed),
        "declined" => Report::Ended(Outcome::Declined),
        "cached" => Report::Ended(Outcome::Cached),
        _ => return None,
    };
    Some((report, target))
}

/// The ID and the part in a scope.
pub(crate) fn parse(scope: &str) -> Result<(&str, Option<&str>), Fault> {
    let target = scope.strip_prefix(PREFIX).unwrap_or_default();
    let (id, part) = match target.split_once('/') {
        Some((id, part)) => (id, Some(part)),
        None => (target, None),
    };
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if (1..=ID_LEN_MAX).contains(&id.len()) && id.bytes().all(is_base64) && part.is_none_or(is_part)
    {
        return Ok((id, part));
    }
    Err(Fault::detailed(
        Code::BadScope,
        "expected `recording:ID` or `recording:ID/PART`, with the `id` from POST /v1/recordings",
    ))
}

pub(crate) fn authorize(
    rows: &Rows,
    scope: &str,
    caller: &Account,
    access: &Access,
) -> Decision<Arc<dyn Subscription>> {
    static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

    rows.require_recordings()?;
    let scope = Arc::<str>::from(scope);
    let subscriber = match parse_report(&scope) {
        Some((report, target)) => follow::report(&rows.0, report, target),
        None if scope.starts_with(later::PREFIX) => later::subscribe(&rows.0, &scope, caller)?,
        None => follow::subscribe(&rows.0, &scope, caller)?,
    };
    let is_dev = access.grants.is_dev();
    Ok(Box::pin(async move {
        if let Some(mut is_ready) = subscriber.is_ready.clone() {
            let ready = is_ready.wait_for(|is_ready| *is_ready);
            drop(timeout(ACKNOWLEDGEMENT_WAIT, ready).await);
        }
        Ok(Arc::new(RecordingSubscription {
            scope,
            number: NEXT_NUMBER.fetch_add(1, Ordering::Relaxed),
            subscriber,
            is_dev,
        }) as _)
    }))
}

#[derive(Debug)]
struct RecordingSubscription {
    scope: Arc<str>,
    /// Each subscriber has its own turn, and so its own cohort.
    number: u64,
    subscriber: Arc<Subscriber>,
    is_dev: bool,
}

impl RecordingSubscription {
    fn reader(&self, position: Position, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        let notifier = Arc::new(Notifier::new(outlet));
        self.subscriber.add_reader(&notifier);
        Box::new(RecordingReader {
            subscriber: self.subscriber.clone(),
            notifier,
            position,
        })
    }

    /// In development, the statements that are not followed, and the writes.
    fn warnings(&self) -> Option<Snapshot> {
        let warnings = self.subscriber.page.warnings();
        (self.is_dev && !warnings.is_empty()).then(|| Snapshot {
            kind: "warnings",
            data: json!({ "op": "warnings", "warnings": warnings })
                .to_string()
                .into(),
            scope: 0,
        })
    }
}

impl Subscription for RecordingSubscription {
    fn share_key(&self) -> ShareKey {
        ShareKey::new([self.scope.clone()], self.number)
    }

    /// A cursor only keeps `unsure` from being repeated. The last item always is.
    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        let position = Position {
            stage: u64::from(since.cursor() == Some(&cursor(1))),
            ..Position::default()
        };
        let mut start = Start::new(since, position.cursor(), None);
        start.is_resumed = since.cursor() == Some(&start.cursor);
        start.snapshots.extend(self.warnings());
        (self.reader(position, outlet), start)
    }

    fn open_shared(&self, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        let status = self.subscriber.status();
        let mut position = Position {
            mode_changes: status.mode_changes,
            verification: status.verification,
            ..Position::default()
        };
        if let Some(due) = status.due {
            position.advance(due);
        }
        self.reader(position, outlet)
    }

    fn reauthorize(&self, _: &Access) -> Recheck {
        Recheck::Keep
    }

    fn change_principal(&self, _: &Principal, _: &Access) -> Replacement {
        Ok(None)
    }
}

#[derive(Debug)]
struct RecordingReader {
    subscriber: Arc<Subscriber>,
    notifier: Arc<Notifier>,
    position: Position,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Position {
    /// 0 at first, 1 after `unsure`, and then [`LAST_STAGE`].
    stage: u64,
    has_second_unsure: bool,
    mode_changes: u64,
    verification: Stage,
}

impl Position {
    /// Moves past `due`. Returns false if it was there already.
    fn advance(&mut self, due: DueSignal) -> bool {
        let before = *self;
        self.stage = self.stage.max(match due.reason {
            Reason::Unsure => 1,
            Reason::Changed | Reason::Expired => LAST_STAGE,
        });
        self.has_second_unsure |= due.is_second_unsure;
        *self != before
    }

    fn cursor(self) -> Cursor {
        let rounds =
            self.mode_changes + u64::from(self.has_second_unsure) + self.verification as u64;
        cursor(self.stage + (LAST_STAGE + 1) * rounds)
    }
}

impl Reader for RecordingReader {
    fn read(&mut self, _: &Access, batch: &mut Batch) -> ReadStatus {
        let Status {
            due,
            mode,
            mode_changes,
            verification,
        } = self.subscriber.status();
        if self.position.mode_changes < mode_changes {
            self.position.mode_changes = mode_changes;
            batch.push(Item {
                kind: Kind::Frame("mode"),
                cursor: self.position(),
                data: json!({ "op": "mode", "mode": mode }).to_string().into(),
                scope: 0,
            });
        }
        if self.position.verification < verification {
            self.position.verification = verification;
            let state = match verification {
                Stage::Due => "due",
                Stage::Early | Stage::Overdue => "overdue",
            };
            batch.push(Item {
                kind: Kind::Frame("verify"),
                cursor: self.position(),
                data: json!({ "op": "verify", "state": state }).to_string().into(),
                scope: 0,
            });
        }
        if let Some(due) = due
            && self.position.advance(due)
        {
            let cursor = self.position();
            let mut item = json!({
                "op": "refetch",
                "reason": due.reason.as_str(),
                "cursor": cursor.to_string(),
            });
            if due.is_unconfirmed {
                item["unconfirmed"] = true.into();
            }
            if mode == Mode::Notify {
                item["notify"] = true.into();
            }
            batch.push(Item {
                kind: Kind::Change("refetch"),
                cursor,
                data: item.to_string().into(),
                scope: 0,
            });
        }
        if self.position.stage == LAST_STAGE {
            ReadStatus::Finished
        } else {
            ReadStatus::Idle
        }
    }

    fn position(&self) -> Cursor {
        self.position.cursor()
    }

    fn tokens(&self) -> Vec<Token> {
        vec![self.notifier.token()]
    }
}

fn cursor(position: u64) -> Cursor {
    static EPOCH: LazyLock<Epoch> = LazyLock::new(|| Epoch::from_random([0; 6]));
    Cursor::new(EPOCH.clone(), Seq::new(position))
}
