//! The journal and the checkpoint: whether the sequence goes on at the next start.

use documents::{CheckpointState, Inspection, JournalState, OpenError, Origin};
use wire::Epoch;

use super::Surroundings;
use super::finding::Finding;

const SUBJECT: &str = "journal";

/// A server frees segments while they are looked at; it takes a checkpoint to do so again.
const TRIES: usize = 3;

pub(super) fn examine(around: &Surroundings<'_>, found: &mut Vec<Finding>) {
    let root = &around.settings.data;
    let look = |_| documents::inspect(root);
    let mut looks = (0..TRIES).map(look);
    let looked = looks
        .find(Result::is_ok)
        .unwrap_or_else(|| documents::inspect(root));
    match looked {
        Ok(inspection) => judge(&inspection, around, found),
        Err(error) => found.push(unreadable(&error, around)),
    }
}

fn unreadable(error: &OpenError, around: &Surroundings<'_>) -> Finding {
    let private = around.settings.private_dir();
    let mend = format!("chown -R \"$USER\" '{}'", private.display());
    Finding::bad(SUBJECT, format!("unreadable: {error}"), mend)
}

fn judge(inspection: &Inspection, around: &Surroundings<'_>, found: &mut Vec<Finding>) {
    let data = around.settings.data.display();
    let serve = format!("tidings serve --data '{data}'");
    let restart = &format!("{serve}   # starts a new epoch; watchers must resynchronise");
    match &inspection.journal {
        JournalState::Absent if inspection.checkpoint == CheckpointState::Absent => {
            let text = if around.settings.is_clustered() {
                "none, because a cluster keeps documents in its bucket"
            } else {
                "none yet; created at the first start"
            };
            found.push(Finding::ok(SUBJECT, text));
        }
        JournalState::Absent => {
            found.push(Finding::bad(
                SUBJECT,
                "missing, although a checkpoint exists",
                restart,
            ));
        }
        JournalState::Unusable(reason) => {
            found.push(Finding::bad(
                SUBJECT,
                format!("unusable: {reason}"),
                restart,
            ));
        }
        JournalState::Sound {
            epoch,
            oldest,
            last,
            bytes,
            torn_bytes,
        } => {
            let changes = match oldest > last {
                true => "no changes yet".to_owned(),
                false => format!("changes {oldest} to {last}"),
            };
            let what = format!("epoch {epoch}, {changes}, {bytes} bytes");
            found.push(Finding::ok(SUBJECT, what));
            if let Some(Origin { reason, at }) = &inspection.origin {
                let what = format!("the epoch began at {at:.0}: {reason}");
                found.push(Finding::ok(SUBJECT, what));
            }
            if *torn_bytes > 0 && around.holder.is_none() {
                let what = format!(
                    "incomplete write: the next start drops {torn_bytes} unacknowledged bytes"
                );
                found.push(Finding::warn(SUBJECT, what, serve));
            }
            found.push(checkpoint(&inspection.checkpoint, epoch, restart));
        }
    }
}

fn checkpoint(state: &CheckpointState, current: &Epoch, restart: &str) -> Finding {
    match state {
        CheckpointState::Absent => Finding::bad(SUBJECT, "the checkpoint is missing", restart),
        CheckpointState::Damaged => Finding::bad(SUBJECT, "the checkpoint is corrupt", restart),
        CheckpointState::Sound { epoch, .. } if epoch != current => {
            let what = format!("the checkpoint belongs to another epoch, {epoch}");
            Finding::bad(SUBJECT, what, restart)
        }
        CheckpointState::Sound { seq, documents, .. } => {
            let what = format!("the checkpoint has {documents} documents, as of {current}:{seq}");
            Finding::ok(SUBJECT, what)
        }
    }
}
