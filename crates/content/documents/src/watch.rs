//! Documents as a source: `doc:` scopes.
//!
//! Each change is checked against the grants at the time of delivery. One that the subscriber may
//! not read is skipped, and the position still advances (P10).

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use auth::{Caller, Denied, WatchRight};
use bytes::Bytes;
use feed::{Encoding, Merged, Next, Outlet, Slot, Token};
use serde_json::json;
use source::{
    Access, Batch, Client, Code, Decision, Fault, Item, Kind, Opened, Principal, ReadStatus,
    Reader, Recheck, Replacement, ShareKey, Since, Source, SourceStatus, SubscribeOptions,
    Subscription,
};
use wire::{ChangeRecord, Cursor, DocumentScope, Scope};

use crate::store::Store;
use crate::{Change, Op, feed_scope};

/// Changes that one read skips before it yields.
const WITHHELD_MAX: u64 = 1_024;

/// Serves the changes of a store.
#[derive(Debug)]
pub struct DocumentSource(pub Arc<dyn Store>);

impl Source for DocumentSource {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        Ok(scope.parse::<Scope>()?.to_string())
    }

    fn authorize(
        &self,
        scopes: &[&str],
        options: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>> {
        let scopes = scopes.iter().map(|scope| match scope.parse()? {
            Scope::Document(scope) => Ok(scope),
            _ => Err(Fault::new(Code::ManyFeeds)),
        });
        let caller = client.principal.caller.clone();
        let permissions = admit(scopes.collect::<Result<_, _>>()?, &caller, access);
        let watch: Arc<dyn Subscription> = Arc::new(Watch {
            store: self.0.clone(),
            permissions: permissions.map_err(|denied| denial(denied.into(), &client.principal))?,
            caller,
            min_gap: options.min_gap,
            inline: options.inline,
        });
        if let Some(relay) = self.0.as_relay().filter(|_| options.inline) {
            relay.enable_inline();
        }
        let Some(catching_up) = self.0.catch_up() else {
            return source::ready(watch);
        };
        Ok(Box::pin(async move {
            catching_up.await?;
            Ok(watch)
        }))
    }

    fn status(&self) -> SourceStatus {
        let (stats, health) = (self.0.feed().stats(), self.0.health());
        let writable = health.poisoned.is_none() && self.0.outage().is_none();
        SourceStatus {
            name: "documents",
            cursor: self.0.feed().head(),
            changes: stats.published,
            gaps: source::feed_gaps(&stats),
            details: json!({ "documents": health.documents, "writable": writable }),
        }
    }
}

/// Replaces `unauthorized` for a signed-in user, whose valid credential grants no document.
pub fn denial(fault: Fault, principal: &Principal) -> Fault {
    let is_user = principal.caller.is_anonymous() && !principal.claims.is_anonymous();
    if fault.code != Code::Unauthorized || !is_user {
        return fault;
    }
    let detail = "a JWT or a login grants no document; use a token from `tidings token add`, or \
                  list the path in `documents.public` to let anyone read it";
    Fault::detailed(Code::NotPermitted, detail)
}

fn admit(
    scopes: Vec<DocumentScope>,
    caller: &Caller,
    access: &Access,
) -> Result<Arc<[WatchRight]>, Denied> {
    let admit = |scope| WatchRight::admit(&access.grants, caller.clone(), scope, access.now);
    scopes.into_iter().map(admit).collect()
}

#[derive(Clone, Debug)]
struct Watch {
    store: Arc<dyn Store>,
    caller: Caller,
    /// One for each scope.
    permissions: Arc<[WatchRight]>,
    min_gap: Duration,
    inline: bool,
}

impl Watch {
    fn scopes(&self) -> impl Iterator<Item = DocumentScope> {
        self.permissions.iter().map(|it| it.scope().clone())
    }

    fn encode(&self, slot: &Slot<Change>) -> Bytes {
        let relay = self.store.as_relay().filter(|_| self.inline);
        match relay.and_then(|it| it.inline_body(&slot.change().hash)) {
            Some(body) => encode(&slot.cursor(), slot.change(), Some(&body)),
            None => slot.encoded(Encoding::Json, |cursor, change| {
                encode(cursor, change, None)
            }),
        }
    }

    /// The first scope in which the subscriber may see the change, and its encoding there.
    fn visible_in(&self, slot: &Slot<Change>, access: &Access) -> Option<(usize, Bytes)> {
        let change = slot.change();
        let mut permissions = self.permissions.iter().enumerate();
        permissions.find_map(|(index, permission)| {
            let seen = change.seen_in(permission.scope(), &*self.store)?;
            let is_visible = permission.may_see(&access.grants, &change.path, access.now);
            is_visible.then(|| match seen {
                Cow::Borrowed(_) => (index, self.encode(slot)),
                Cow::Owned(respelled) => (index, encode(&slot.cursor(), &respelled, None)),
            })
        })
    }
}

impl Subscription for Watch {
    fn share_key(&self) -> ShareKey {
        let scopes = self.scopes().map(|it| Scope::Document(it).to_string());
        let mut key = ShareKey::new(scopes, (self.permissions.clone(), self.inline));
        key.min_gap = self.min_gap;
        key
    }

    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        let scopes: Vec<_> = self.scopes().map(|scope| feed_scope(&scope)).collect();
        let (changes, start) = source::open_feed(self.store.feed(), &scopes, since, outlet);
        let watch = self.clone();
        (Box::new(ChangeReader { watch, changes }), start)
    }

    fn reauthorize(&self, access: &Access) -> Recheck {
        if self.store.outage().is_some_and(|it| it.ends_subscriptions) {
            return Recheck::End(Code::StoreUnavailable);
        }
        let check = |it: &WatchRight| it.recheck(&access.grants, access.now);
        self.permissions.iter().try_for_each(check).into()
    }

    fn change_principal(&self, principal: &Principal, access: &Access) -> Replacement {
        if principal.caller == self.caller {
            return Ok(None);
        }
        let permissions = admit(self.scopes().collect(), &principal.caller, access);
        Ok(Some(Arc::new(Self {
            permissions: permissions.map_err(|denied| denial(denied.into(), principal))?,
            caller: principal.caller.clone(),
            ..self.clone()
        })))
    }

    fn is_stateless(&self) -> bool {
        true
    }

    /// A JWT grants nothing on documents, so its expiry does not end a stream.
    fn reader_authorizes(&self) -> bool {
        true
    }
}

#[derive(Debug)]
struct ChangeReader {
    watch: Watch,
    changes: Merged<Change>,
}

impl Reader for ChangeReader {
    fn read(&mut self, access: &Access, batch: &mut Batch) -> ReadStatus {
        // Otherwise an expired token would skip changes, and resume after them once renewed.
        if let Recheck::End(code) = self.watch.reauthorize(access) {
            return ReadStatus::Denied(code);
        }
        let mut latest = HashMap::new();
        while !batch.is_full() && batch.withheld < WITHHELD_MAX {
            let slot = match self.changes.next() {
                Next::Change(slot) => slot,
                Next::Closed => return ReadStatus::Closed,
                Next::Gap { reason, head } => return ReadStatus::Gap(reason, head),
                Next::Idle => return ReadStatus::Idle,
            };
            let change = slot.change();
            let Some((scope, data)) = self.watch.visible_in(&slot, access) else {
                batch.withheld += 1;
                continue;
            };
            let index = batch.push(Item {
                kind: Kind::Change(op_name(change.op)),
                cursor: slot.cursor(),
                data,
                scope,
            });
            if self.watch.min_gap.is_zero() {
                continue;
            }
            // Updates of one document are coalesced, but never across a create or an archive.
            if change.op == Op::Archive || change.version <= 1 {
                latest.remove(&change.path);
            } else if let Some(previous) = latest.insert(change.path.clone(), index) {
                batch.supersede(previous);
            }
        }
        ReadStatus::More
    }

    fn position(&self) -> Cursor {
        self.changes.position()
    }

    fn tokens(&self) -> Vec<Token> {
        self.changes.tokens().collect()
    }
}

const fn op_name(op: Op) -> &'static str {
    match op {
        Op::Append => wire::Op::Append.as_str(),
        Op::Archive => wire::Op::Archive.as_str(),
        Op::Publish => wire::Op::Publish.as_str(),
    }
}

fn encode(cursor: &Cursor, change: &Change, body: Option<&str>) -> Bytes {
    let body = body.and_then(|body| serde_json::value::to_raw_value(body).ok());
    let record = ChangeRecord {
        cursor,
        op: op_name(change.op),
        name: change.path.as_str(),
        version: change.version,
        hash: Some(change.hash),
        agent: change.agent.as_deref(),
        at: None,
        data: body.as_deref(),
        scope: None,
    };
    let mut json = Vec::new();
    record.encode_into(&mut json);
    json.into()
}

#[cfg(test)]
mod tests {
    use auth::Authority;
    use feed::Feed;
    use wire::{ContentHash, Epoch, GapReason, Seq, Target};

    use super::*;
    use crate::DisabledStore;

    /// Publishes `changes` to a ring of 512 and reads until idle. Returns the sequence number and
    /// scope of each item, and the status and position after each read.
    #[allow(clippy::type_complexity)]
    fn read(
        scopes: &[&str],
        min_gap: Duration,
        changes: &[(Op, &str, u64)],
    ) -> (Vec<(u64, usize)>, Vec<(ReadStatus, u64)>) {
        let target = |text: &str| Target::parse(text.as_bytes()).unwrap();
        let (grants, now) = (Authority::dev().current(), jiff::Timestamp::UNIX_EPOCH);
        let (access, caller) = (Access { grants, now }, Caller::anonymous());
        let scopes = scopes.iter().map(|it| target(it).into()).collect();
        let epoch = Epoch::new("e").unwrap();
        let watch = Watch {
            store: Arc::new(DisabledStore(Feed::new(epoch, Seq::ZERO, 512))),
            permissions: admit(scopes, &caller, &access).unwrap(),
            caller,
            min_gap,
            inline: false,
        };
        let (mut reader, _) = watch.open(&Since::Head, &Outlet::new());
        for &(op, path, version) in changes {
            watch.store.feed().publish(Change {
                op,
                path: target(path).path,
                composed_path: target(path).path,
                version,
                hash: ContentHash::of(b""),
                agent: None,
            });
        }
        let (mut items, mut reads) = (Vec::new(), Vec::new());
        while !matches!(reads.last(), Some((ReadStatus::Idle, _))) {
            let mut batch = Batch::default();
            let status = reader.read(&access, &mut batch);
            reads.push((status, reader.position().seq.get()));
            items.extend(batch.iter().map(|it| (it.cursor.seq.get(), it.scope)));
        }
        (items, reads)
    }

    #[test]
    fn several_scopes_share_one_order_position_and_gap() {
        let scopes = ["/a/", "/b/", "/a/x"];
        let changes = ["/b/1", "/a/x", "/c/1", "/a/y", "/c/2"].map(|path| (Op::Publish, path, 1));
        let (items, reads) = read(&scopes, Duration::ZERO, &changes);
        assert_eq!(items, [(1, 1), (2, 0), (4, 0)]);
        assert_eq!(reads, [(ReadStatus::Idle, 5)]);

        let (_, reads) = read(&scopes, Duration::ZERO, &changes[..2].repeat(200));
        assert_eq!(reads, [(ReadStatus::More, 256), (ReadStatus::Idle, 400)]);

        let lapping = [&changes[..1], &[changes[1]; 512]].concat();
        let (items, reads) = read(&scopes, Duration::ZERO, &lapping);
        let gap = ReadStatus::Gap(GapReason::Lapped, "e:513".parse().unwrap());
        assert_eq!((items.len(), &reads[0].0), (0, &gap));
    }

    #[test]
    fn updates_are_coalesced_in_order_but_not_across_a_create_or_an_archive() {
        let delivered = |changes: &[_]| {
            let (items, _) = read(&["/"], Duration::from_secs(1), changes);
            items.iter().map(|it| it.0).collect::<Vec<_>>()
        };
        let a = |version| (Op::Publish, "/a", version);
        let updates = [a(2), (Op::Publish, "/b", 2), (Op::Append, "/a", 3), a(4)];
        assert_eq!(delivered(&updates), [2, 4]);
        let archived = [a(1), a(2), a(3), (Op::Archive, "/a", 3), a(3)];
        assert_eq!(delivered(&archived), [1, 3, 4, 5]);
    }
}
