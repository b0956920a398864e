//! Creates several small documents on one thread, with one journal sync.
//!
//! Each document takes the steps of [`crate::landing`], and the batch finishes each step for all of
//! them before the next. It is not atomic: every document has its own record and change, and one
//! that fails is undone alone. The batch skips whatever would make it wait or sync more: a locked
//! or known path, and a version that cannot be logged.

use wire::DocPath;

use crate::file_store::Parts;
use crate::landing::Staged;
use crate::path_locks::PathGuard;
use crate::{Draft, Op};

/// A document between staging and acknowledgement. It is undone before its lock is released.
struct Member<'a> {
    /// The position in the batch.
    index: usize,
    staged: Staged<'a>,
    _lock: PathGuard<'a>,
}

impl Parts {
    /// See [`Store::create_batch`](crate::Store::create_batch).
    pub(crate) fn create_batch(
        &self,
        mut drafts: Vec<Draft>,
        allowed: &dyn Fn(&DocPath) -> bool,
    ) -> Vec<bool> {
        drafts.iter_mut().for_each(Draft::add_default_type);
        let members = drafts.iter().enumerate();
        let members = members.filter_map(|(index, draft)| self.stage_member(index, draft));
        let mut members = Vec::from_iter(members);

        let records = members.iter().map(|member| member.staged.record());
        let commits = self.committer.begin_all(records.collect(), allowed);
        let mut linked = Vec::new();
        for (member, committed) in members.iter_mut().zip(commits) {
            // Dropping `committed` rolls the write back.
            if let Ok(committed) = committed
                && let Ok(effect) = member.staged.move_link(&committed)
            {
                linked.push((member, committed, effect));
            }
        }
        // In reverse, the first change releases all the others, and waiting writers wake once.
        let linked = linked.into_iter().rev();
        let finished = linked.map(|(member, committed, effect)| (member, committed.finish(effect)));
        let mut created = vec![false; drafts.len()];
        for (member, seq) in Vec::from_iter(finished) {
            if self.committer.wait_told(seq).is_ok() {
                member.staged.keep();
                created[member.index] = true;
            }
        }
        // In reverse, because a member can remove the directories it created only when empty.
        members.into_iter().rev().for_each(drop);
        self.after_writes(created.iter().filter(|it| **it).count());
        created
    }

    fn stage_member<'a>(&'a self, index: usize, draft: &'a Draft) -> Option<Member<'a>> {
        let lock = self.locks.try_lock(&draft.path)?;
        if draft.body.is_empty() || self.index().document(&draft.path).is_some() {
            return None;
        }
        let landing = self.landing(Op::Publish, draft, None);
        let composed = landing.compose();
        if !self.can_log(&landing, &composed) {
            return None;
        }
        Some(Member {
            index,
            staged: self.stage(landing, composed, true).ok()?,
            _lock: lock,
        })
    }
}
