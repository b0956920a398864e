//! Leads a request to the [spelling](crate::spelling) under which its path is stored.
//!
//! Permissions match bytes, and are checked for the path that is accessed. With a stored
//! `/café/a.md` and a request that spells `café` the other way:
//!
//! ```text
//! request       permissions                    result
//!
//! read a.md     can read the stored path       the document
//! read a.md     cannot                         as if it did not exist
//! write a.md    can write the stored path      a new version
//! write a.md    cannot                         denied, and no twin
//! write b.md    can write the stored path      a new document in the stored directory
//! write b.md    can write only its spelling    a new document under that spelling
//! ```
//!
//! A write is not redirected out of a protected path either: it then fails for `a.md`, and keeps
//! its spelling for `b.md`.

use auth::{Caller, Operation};
use wire::DocPath;

use super::{Result, Service, ServiceError};
use crate::draft::DraftOptions;
use crate::spelling::respell;
use crate::{Resolved, WriteError};

/// How often a write follows a spelling that a concurrent write has just introduced.
const RESPELLINGS_MAX: usize = 8;

/// Where an authorised write goes.
#[derive(Debug)]
pub(crate) struct WriteTarget {
    pub(crate) path: DocPath,
    pub(crate) options: DraftOptions,
}

impl WriteTarget {
    fn new(path: DocPath, rejects_twin: bool) -> Self {
        let options = DraftOptions {
            rejects_twin: rejects_twin && !path.as_str().is_ascii(),
            modified: None,
        };
        Self { path, options }
    }
}

impl Service {
    /// Returns the stored spelling of `path` if `caller` can read that, and otherwise `path`.
    pub fn locate(&self, caller: &Caller, path: &DocPath) -> Result<DocPath> {
        if path.as_str().is_ascii() {
            return Ok(path.clone());
        }
        let stored = match self.store.as_relay() {
            Some(_) => self.probe_spelling(path)?,
            None => self.store.spelling(path),
        };
        if stored == *path {
            return Ok(stored);
        }
        match self.resolve_exact(caller, &stored) {
            Err(ServiceError::Denied(_)) => Ok(path.clone()),
            result => result.map(|_| stored),
        }
    }

    /// A relay has no index, so it tries both normal forms of each name through its cache.
    fn probe_spelling(&self, path: &DocPath) -> Result<DocPath> {
        let exists = |candidate: &DocPath| -> Result<bool> {
            let resolved = self.try_resolve(candidate)?;
            Ok(matches!(
                resolved,
                Resolved::Directory(_) | Resolved::Document(_)
            ))
        };
        if exists(path)? {
            return Ok(path.clone());
        }
        let forms = [path.clone(), path.composed(), path.decomposed()];
        let mut stored = DocPath::root();
        'names: for (depth, name) in path.segments().enumerate() {
            let names = forms.iter().filter_map(|form| form.segments().nth(depth));
            let children = Vec::from_iter(names.flat_map(|form| stored.child(form)));
            for child in children {
                if name.is_ascii() || exists(&child)? {
                    stored = child;
                    continue 'names;
                }
            }
            break;
        }
        Ok(respell(path, stored.segments()))
    }

    /// Authorises a write to `path`, and runs `write` again if the store reports another spelling.
    pub(super) fn with_target<T>(
        &self,
        caller: &Caller,
        path: &DocPath,
        mut write: impl FnMut(WriteTarget) -> Result<T>,
    ) -> Result<T> {
        let mut target = self.write_target(caller, path)?;
        for _ in 0..RESPELLINGS_MAX {
            match write(target) {
                Err(ServiceError::Write(WriteError::OtherSpelling { path: stored })) => {
                    target = self.choose_target(caller, path, stored)?;
                }
                result => return result,
            }
        }
        Err(ServiceError::Contended)
    }

    /// Authorises a write to `path`.
    pub(super) fn write_target(&self, caller: &Caller, path: &DocPath) -> Result<WriteTarget> {
        if path.as_str().is_ascii() || self.store.current_number(path).is_some() {
            return self.choose_target(caller, path, path.clone());
        }
        // Another node may have created the other spelling.
        if self.store.sequencer().is_some() {
            self.store.refresh().map_err(WriteError::from)?;
        }
        self.choose_target(caller, path, self.store.spelling(path))
    }

    /// Chooses between the requested and the stored spelling, and authorises the write.
    pub(super) fn choose_target(
        &self,
        caller: &Caller,
        requested: &DocPath,
        stored: DocPath,
    ) -> Result<WriteTarget> {
        let permission = self.check(caller, Operation::Publish, &stored);
        let would_expose = || {
            self.authority
                .current()
                .is_protected_apart(requested, &stored)
        };
        if stored == *requested || permission.is_ok() && !would_expose() {
            return permission.map(|()| WriteTarget::new(stored, true));
        }
        self.check(caller, Operation::Publish, requested)?;
        if self.store.current_number(&stored).is_none() {
            return Ok(WriteTarget::new(requested.clone(), false));
        }
        permission?;
        Err(WriteError::OtherSpelling { path: stored }.into())
    }
}
