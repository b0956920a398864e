//! The changes of one delivery, merged if the watch requested a latency.
//!
//! A merged notification takes the position and the cursor of its first change, so a
//! client that resumes in the middle of a delivery may see a version twice, but misses none.
//! The last notification has the cursor of the delivery's last change.

use std::collections::HashMap;
use std::ops::Not;
use std::sync::Arc;

use serde::Serialize;
use source::{Batch, Item, Kind};
use wire::{Cursor, Seq};

use crate::model::{Change, Entry, Op, Scope};

/// A change without its events.
#[derive(Clone, Debug)]
pub(super) struct Notice {
    pub(super) seq: Seq,
    /// The last change of the same command.
    pub(super) commit: Seq,
    key: Arc<str>,
    incarnation: u64,
    op: Op,
    /// The first version of a write, or the floor after a trim.
    from: u64,
    to: u64,
    /// The first version of a write before a trim narrowed it.
    first: u64,
}

#[derive(Serialize)]
struct Notification<'a> {
    cursor: &'a Cursor,
    op: &'static str,
    code: u8,
    name: &'a str,
    incarnation: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keep_from: Option<u64>,
    /// The versions from here to before `from` were trimmed before they were announced.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted_from: Option<u64>,
    /// The next notification is from the same command.
    #[serde(skip_serializing_if = "Not::not")]
    more: bool,
}

#[derive(Debug, Default)]
pub(super) struct Window {
    notices: Vec<Notice>,
    /// Where in `notices` each incarnation's write and trim are.
    merged: HashMap<(Arc<str>, u64, u8), usize>,
    /// The sequence number and the commit of the last change.
    last: (Seq, Seq),
}

impl Notice {
    pub(super) fn new(seq: Seq, commit: Seq, entry: &Entry<'_>) -> Self {
        let version = match entry.change {
            Change::Write { version, .. } | Change::Trim { keep_from: version } => version,
            Change::Create { .. } | Change::Delete { .. } => 0,
        };
        Self {
            seq,
            commit,
            key: entry.key.into(),
            incarnation: entry.incarnation,
            op: entry.change.op(),
            from: version,
            to: version,
            first: version,
        }
    }

    fn id(&self, op: Op) -> (Arc<str>, u64, u8) {
        (self.key.clone(), self.incarnation, op.code())
    }

    fn to_item(&self, cursor: Cursor, scope: usize, more: bool) -> Item {
        let of = |op, version| (self.op == op).then_some(version);
        let notification = Notification {
            cursor: &cursor,
            op: self.op.as_str(),
            code: self.op.code(),
            name: &self.key,
            incarnation: self.incarnation,
            from: of(Op::Write, self.from),
            to: of(Op::Write, self.to),
            keep_from: of(Op::Trim, self.from),
            omitted_from: of(Op::Write, self.first).filter(|first| *first < self.from),
            more,
        };
        let data = serde_json::to_vec(&notification)
            .expect("it has only strings and numbers")
            .into();
        Item {
            kind: Kind::Change(self.op.as_str()),
            cursor,
            data,
            scope,
        }
    }
}

impl Window {
    pub(super) fn push(&mut self, notice: &Notice, merges: bool) {
        self.last = (notice.seq, notice.commit);
        if merges && matches!(notice.op, Op::Write | Op::Trim) {
            if notice.op == Op::Trim
                && let Some(write) = self.merged.get(&notice.id(Op::Write))
            {
                let write = &mut self.notices[*write];
                write.from = write.from.max(notice.from);
            }
            let index = *self
                .merged
                .entry(notice.id(notice.op))
                .or_insert(self.notices.len());
            match self.notices.get_mut(index) {
                Some(write) if write.op == Op::Write => return write.to = notice.to,
                Some(trim) => return trim.from = notice.from,
                None => {}
            }
        }
        self.notices.push(notice.clone());
    }

    /// True if it has `len_max` notifications, and `next` does not continue the last command.
    pub(super) fn is_full(&self, len_max: usize, next: &Notice) -> bool {
        self.notices.len() >= len_max && next.commit != self.last.1
    }

    pub(super) fn first(&self) -> Option<Seq> {
        self.notices.first().map(|notice| notice.seq)
    }

    /// Moves the notifications that `scopes` ask for to `batch`.
    pub(super) fn drain_into(
        &mut self,
        batch: &mut Batch,
        scopes: &[Scope],
        cursor: impl Fn(Seq) -> Cursor,
    ) {
        let Self {
            notices,
            last: (last, _),
            ..
        } = std::mem::take(self);
        let scope_of = |it: &Notice| {
            scopes
                .iter()
                .position(|own| own.has_op(it.op) && own.has_key(&it.key))
        };
        let mut wanted = notices
            .iter()
            .filter_map(|it| Some((it, scope_of(it)?)))
            .peekable();
        while let Some((notice, scope)) = wanted.next() {
            let (mut seq, next) = (notice.seq, wanted.peek());
            if next.is_none() && seq < last {
                // Shows the transport where the batch begins: a subscriber that joined in between
                // must not receive a range that it already has.
                let placeholder = batch.push(notice.to_item(cursor(seq), scope, false));
                batch.supersede(placeholder);
                seq = last;
            }
            let more = next.is_some_and(|(next, _)| next.commit == notice.commit);
            batch.push(notice.to_item(cursor(seq), scope, more));
        }
    }
}
