//! Why the epoch began: noted when it does, for whoever wonders later why everyone had to rebuild.
//!
//! The file has one line, the epoch and the reason behind it. It is a message to people and proves
//! nothing: one that is missing or speaks of another epoch is passed over.

use std::io;
use std::path::Path;

use jiff::Timestamp;
use storage::{Mode, Storage};
use wire::Epoch;

use crate::layout::ORIGIN;
use crate::temp::Temps;
use crate::version_file;

/// A reason names one document, whose path may be long.
const FILE_LEN_MAX: u64 = 16 << 10;

/// How an epoch began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Why the sequence restarted.
    pub reason: String,
    /// When.
    pub at: Timestamp,
}

/// Notes that `epoch` began for `reason`.
pub(super) fn write(temps: &Temps, epoch: &Epoch, reason: &str) -> io::Result<()> {
    let line = format!("{epoch} {reason}\n");
    let (temp, _) = temps.write(line.as_bytes(), Mode::Private)?;
    temp.replace(Path::new(ORIGIN))
}

/// How `epoch` began, if that was noted.
pub(crate) fn read(storage: &dyn Storage, epoch: &Epoch) -> io::Result<Option<Origin>> {
    let file = match storage.open(Path::new(ORIGIN)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let text = file.read_all(FILE_LEN_MAX)?;
    let text = String::from_utf8_lossy(&text);
    let noted = text.trim_end().split_once(' ');
    let Some((_, reason)) = noted.filter(|(of, _)| *of == epoch.as_str()) else {
        return Ok(None);
    };
    Ok(Some(Origin {
        reason: reason.to_owned(),
        at: version_file::timestamp(file.stat()?.modified),
    }))
}
