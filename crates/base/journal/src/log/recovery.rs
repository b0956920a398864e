//! Opening a log, and cutting off a damaged end.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, RwLock};

use storage::{Mode, Storage};
use wire::{Epoch, Seq};

use super::offsets::Offsets;
use super::read::decode_header;
use super::{Appender, Log, LogError, Segments};
use crate::commit::Writer;
use crate::format::{HEADER_LEN, Identity};
use crate::open::{Read, load, make_durable, segments};
use crate::scan::Tail;
use crate::window::{Contents, Window};
use crate::{Record, TornTail, segment};

const FIRST: Seq = Seq::new(1);

/// An open log.
#[derive(Debug)]
pub struct Opened {
    /// The read side.
    pub log: Arc<Log>,
    /// The write side.
    pub appender: Appender,
    /// The newest segment is not the file that was written, so the log may be a restored backup.
    /// It is reported until the next [roll](Appender::roll).
    pub is_copy: bool,
    /// There were no segments.
    pub is_new: bool,
    /// The incomplete write that was cut off, if any.
    pub repaired: Option<TornTail>,
}

/// Fails unless `dir` has a log. [`open`] would start an empty one.
pub fn require(storage: &dyn Storage, dir: &Path) -> Result<(), LogError> {
    let path = segment::path(dir, FIRST);
    match storage.stat(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(LogError::Missing(path)),
        result => result.map(drop).map_err(LogError::at(&path)),
    }
}

/// Opens the log in the existing directory `dir`, or starts one labelled `id`.
///
/// `synced` is a record that is known to have been synced. If it is missing, that is reported as
/// damage instead of being repaired as a torn write, unless the log is a copy.
pub fn open(
    storage: Arc<dyn Storage>,
    dir: &Path,
    id: &Epoch,
    segment_bytes_max: u64,
    synced: Seq,
) -> Result<Opened, LogError> {
    let (mut firsts, unfinished) = segments(&*storage, dir)?;
    for path in unfinished.iter().map(|name| dir.join(name)) {
        segment::remove_if_there(&*storage, &path).map_err(LogError::at(&path))?;
    }
    let is_new = firsts.is_empty() && synced == Seq::ZERO;
    if is_new {
        segment::create(&*storage, dir, id, FIRST).map_err(LogError::at(dir))?;
        firsts.push(FIRST);
    }
    let (Some((&newest, sealed)), Some(&FIRST)) = (firsts.split_last(), firsts.first()) else {
        return Err(LogError::damaged(dir, FIRST, 0));
    };
    let mut active = Offsets::new();
    let Newest { read, is_copy } = read_newest(&*storage, dir, newest, synced, &mut |record| {
        active.push(record.seq, record.payload.len())
    })?;
    let (segment, repaired) = make_durable(&*storage, dir, &read)?;
    let mut sealed_bytes = 0;
    for path in sealed.iter().map(|first| segment::path(dir, *first)) {
        sealed_bytes += storage.stat(&path).map_err(LogError::at(&path))?.len;
    }
    let log = Arc::new(Log {
        storage,
        dir: dir.to_owned(),
        segments: RwLock::new(Segments {
            firsts,
            active,
            last: read.scan.last,
            sealed_bytes,
        }),
        files: Mutex::default(),
    });
    let writer = Writer::new(segment, read.scan.last);
    Ok(Opened {
        is_copy,
        is_new,
        appender: Appender::new(log.clone(), writer, read.header.epoch, segment_bytes_max),
        log,
        repaired: repaired.filter(|_| read.scan.tail != Tail::Zeros),
    })
}

/// Fails where [`open`] or a read would, and returns the last record's number. It reads every
/// record and changes nothing, so another process may be appending.
pub fn verify(
    storage: &dyn Storage,
    dir: &Path,
    synced: Seq,
    visit: &mut dyn FnMut(Record<'_>),
) -> Result<Seq, LogError> {
    let mut newest = FIRST;
    let mut last = Seq::ZERO;
    super::copy(storage, dir, &mut |_, bytes| {
        newest = last.next();
        let header = decode_header(dir, newest, bytes).map_err(io::Error::other)?;
        last = Read::scan(header, bytes, visit).scan.last;
        Ok(())
    })?;
    if last < synced {
        read_newest(storage, dir, newest, synced, &mut |_| {})?;
    }
    Ok(last)
}

/// What the newest segment contains.
struct Newest {
    read: Read,
    is_copy: bool,
}

fn read_newest(
    storage: &dyn Storage,
    dir: &Path,
    newest: Seq,
    synced: Seq,
    visit: &mut dyn FnMut(Record<'_>),
) -> Result<Newest, LogError> {
    let path = segment::path(dir, newest);
    let failed = |error| LogError::at(&path)(error);
    let file = storage.open(&path).map_err(failed)?;
    let stat = file.stat().map_err(failed)?;
    let mut window = Window::new(&*file, stat.len as usize);
    let header = decode_header(dir, newest, window.read(0..HEADER_LEN).map_err(failed)?)?;
    let read = Read::scan_contents(header, &mut window, visit).map_err(failed)?;
    let is_copy = read.header.identity != Identity::of(&stat);
    if read.scan.tail == Tail::Damaged || read.scan.last < synced && !is_copy {
        let is_at_end = read.scan.tail != Tail::Damaged;
        return Err(LogError::damaged(dir, newest, read.scan.end).at_end(is_at_end));
    }
    Ok(Newest { read, is_copy })
}

/// Ends a closed log at `offset` in the segment that begins at `first`. The affected segments are
/// kept whole as `*.discarded-LABEL`.
pub fn discard_from(
    storage: &dyn Storage,
    dir: &Path,
    (first, offset): (Seq, u64),
    label: &str,
) -> Result<(), LogError> {
    let (firsts, _) = segments(storage, dir)?;
    let discarded = |path: &Path| path.with_extension(format!("discarded-{label}"));
    let discard = || -> io::Result<()> {
        // Newest first, so that an interruption leaves a log that ends with the same damage.
        for later in firsts.iter().rev().take_while(|own| **own > first) {
            let path = segment::path(dir, *later);
            storage.rename_new(&path, &discarded(&path))?;
            storage.sync_dir(dir)?;
        }
        if !firsts.contains(&first) {
            return Ok(());
        }
        let (path, temporary) = (segment::path(dir, first), segment::unborn_path(dir, first));
        let (bytes, _) = load(storage, &path)?;
        let write = |path: &Path, bytes: &[u8]| {
            let file = storage.create_new(path, Mode::Private)?;
            file.write_at(0, bytes)?;
            file.sync_all()
        };
        write(&discarded(&path), &bytes)?;
        match bytes.get(..offset as usize) {
            Some(intact) if intact.len() >= HEADER_LEN => {
                segment::remove_if_there(storage, &temporary)?;
                write(&temporary, intact)?;
                storage.rename(&temporary, &path)?;
            }
            _ => storage.remove_file(&path)?,
        }
        storage.sync_dir(dir)
    };
    discard().map_err(LogError::at(dir))
}
