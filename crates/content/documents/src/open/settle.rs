//! What an opening does once everything was read: mending, paying syncs, taking back.

use std::collections::HashSet;
use std::io;

use journal::Journal;
use storage::{Mode, Storage};
use wire::Seq;

use super::Case;
use super::reconcile::Fix;
use crate::OpenError;
use crate::dirs::Dirs;
use crate::index::{Document, Index, Standing};
use crate::landing;
use crate::layout::{self, Place};
use crate::record::Record;
use crate::temp::Temps;

/// What was mended.
#[derive(Debug, Default)]
pub(super) struct Settled {
    pub(super) set_aside: Vec<String>,
    /// The number of versions that retention deleted.
    expired: usize,
}

/// Repairs every document, and logs one warning for all the files that this quarantines.
pub(super) fn repair_all(
    storage: &dyn Storage,
    temps: &Temps,
    cases: &[Case],
    settled: &mut Settled,
) -> io::Result<()> {
    let before = settled.set_aside.len();
    let repaired = cases
        .iter()
        .try_for_each(|case| repair(storage, temps, case, settled));
    if let files @ [first, ..] = &settled.set_aside[before..] {
        tracing::warn!(
            count = files.len(),
            first,
            "quarantined version files that have no journal record as versions/NAME/.vN.aside; \
             after a crash, these are writes that were never acknowledged; run `tidings doctor`"
        );
    }
    if settled.expired > 0 {
        tracing::info!(
            count = settled.expired,
            "deleted versions by `documents.retention`"
        );
    }
    repaired
}

/// Makes one document's files what was decided, and makes that last.
fn repair(
    storage: &dyn Storage,
    temps: &Temps,
    case: &Case,
    settled: &mut Settled,
) -> io::Result<()> {
    let place = &case.place;
    for fix in &case.fixes {
        if !matches!(fix, Fix::Expire(_) | Fix::SetAside(_)) {
            tracing::info!(path = %case.path, ?fix, "recovering an interrupted write");
        }
        match fix {
            Fix::AdoptFlat(number) => {
                landing::adopt_flat(storage, place, *number)?;
                temps
                    .link(&place.link_text(*number))?
                    .replace(&place.link())?;
            }
            Fix::Expire(number) => match storage.remove_file(&place.version(*number)) {
                Ok(()) => settled.expired += 1,
                Err(error) => {
                    tracing::warn!(path = %case.path, number, %error, "cannot delete old version");
                }
            },
            Fix::MoveLink(number) => temps
                .link(&place.link_text(*number))?
                .replace(&place.link())?,
            Fix::RemoveLink => storage.remove_file(&place.link())?,
            Fix::RemoveVersion(number) => storage.remove_file(&place.version(*number))?,
            Fix::SetAside(number) => {
                let aside = landing::quarantine(storage, place, *number)?;
                tracing::debug!(path = %case.path, to = %aside.display(), "file quarantined");
                settled.set_aside.push(aside.display().to_string());
            }
            Fix::WriteSidecar(archived) => {
                let text = layout::sidecar_text(*archived);
                let (sidecar, _) = temps.write(text, Mode::Public)?;
                sidecar.replace(&place.sidecar())?;
            }
        }
    }
    // An expired version that reappears is deleted again.
    if case.fixes.iter().all(|fix| matches!(fix, Fix::Expire(_))) {
        return Ok(());
    }
    storage.sync_dir(&place.versions())?;
    storage.sync_dir(&place.dir)
}

/// Makes durable what a killed process may have left in the system's memory alone: the names of
/// everything that was written after the checkpoint, up to the root.
pub(super) fn pay_syncs(storage: &dyn Storage, dirs: &Dirs, touched: &[Place]) -> io::Result<()> {
    for place in touched {
        storage.sync_dir(&place.versions())?;
        dirs.sync_existing(&place.versions())?;
    }
    Ok(())
}

/// Says in the journal that writes did not happen.
pub(super) fn take_back(journal: &Journal, seqs: &HashSet<Seq>) -> Result<(), OpenError> {
    let mut seqs: Vec<Seq> = seqs.iter().copied().collect();
    seqs.sort_unstable();
    for void in seqs {
        tracing::info!(seq = %void, "rolling back an incomplete write");
        let seq = journal.next_after(journal.last());
        let ticket = journal.append(seq, &Record::Void(void).encode(None));
        ticket
            .and_then(|ticket| journal.wait(&ticket))
            .map_err(|error| OpenError::Storage(io::Error::other(error)))?;
    }
    Ok(())
}

/// Warns of documents that are not served because their link was removed.
pub(super) fn warn_of_unlinked(index: &Index) {
    let is_unlinked = |document: &&Document| document.standing() == Standing::Unlinked;
    let count = index.documents().filter(is_unlinked).count();
    if count > 0 {
        tracing::warn!(
            count,
            "documents without their symbolic link are hidden; run `tidings doctor`"
        );
    }
}
