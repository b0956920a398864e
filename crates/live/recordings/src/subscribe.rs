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
use rows::config::Mode;
use rows::only_scope;
use serde_json::json;
use source::{
    Access, Batch, Client, Decision, Fault, Item, Kind, Opened, Principal, ReadStatus, Reader,
    Recheck, Replacement, ShareKey, Since, Snapshot, Source, SourceStatus, Start, SubscribeOptions,
    Subscription,
};
use tokio::time::timeout;
use wire::{Cursor, Epoch, Seq};

use crate::follow::{self, later};
use crate::page::verification::Stage;
use crate::page::{DueSignal, Status, Subscriber};
use crate::scope::{parse, parse_report};
use crate::service::Recordings;
use crate::state::Shared;

/// A subscription whose results take longer to read is acknowledged before they are followed.
const ACKNOWLEDGEMENT_WAIT: Duration = Duration::from_secs(5);

const LAST_STAGE: u64 = 2;

impl Source for Recordings {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        parse(scope).map(|_| scope.to_owned())
    }

    fn authorize(
        &self,
        scopes: &[&str],
        _: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>> {
        authorize(
            &self.shared,
            only_scope(scopes)?,
            &client.principal.account(),
            access,
        )
    }

    fn status(&self) -> SourceStatus {
        self.rows.status()
    }
}

fn authorize(
    shared: &Arc<Shared>,
    scope: &str,
    caller: &Account,
    access: &Access,
) -> Decision<Arc<dyn Subscription>> {
    static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

    shared.pages.config()?;
    let scope = Arc::<str>::from(scope);
    let subscriber = match parse_report(&scope) {
        Some((report, target)) => follow::report(shared, report, target),
        None if scope.starts_with(later::PREFIX) => later::subscribe(shared, &scope, caller)?,
        None => follow::subscribe(shared, &scope, caller)?,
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
