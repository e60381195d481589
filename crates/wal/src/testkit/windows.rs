//! What Windows refuses because of open handles. `std` opens files so that they can be renamed and removed meanwhile.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

/// The open handles, by the name that their file has, or had when it was removed.
#[derive(Clone, Debug, Default)]
pub(super) struct Windows(BTreeMap<PathBuf, Weak<()>>);

impl Windows {
    /// Counts as a handle of `path` until it is dropped.
    pub(super) fn open(&mut self, path: &Path) -> Arc<()> {
        let known = self.0.entry(path.to_owned()).or_default();
        let handle = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&handle);
        handle
    }

    /// A file keeps its name from other files until it is closed, even if it was removed.
    pub(super) fn check_closed(&self, path: &Path) -> io::Result<()> {
        let is_open = self.0.get(path).is_some_and(|handle| handle.strong_count() > 0);
        if is_open { Err(io::ErrorKind::PermissionDenied.into()) } else { Ok(()) }
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) {
        let handle = self.0.remove(from).unwrap_or_default();
        self.0.insert(to.to_owned(), handle);
    }
}
