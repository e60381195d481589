//! Directory entries, and changes to them that are not durable yet.
//!
//! Invariant: an entry is durable only if its directory is. A synced entry in an unsynced directory is lost with it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Name → inode, or [`DIR`]. Roots need no name.
pub(super) type Names = BTreeMap<PathBuf, u64>;

/// The inode of every directory; its contents follow from the paths.
pub(super) const DIR: u64 = 0;

pub(super) fn is_root(path: &Path) -> bool {
    path.parent().is_none() || path == Path::new(".")
}

/// Whether `path` is a directory.
pub(super) fn is_dir(names: &Names, path: &Path) -> bool {
    is_root(path) || names.get(path) == Some(&DIR)
}

/// Adds the ancestors of `path`.
pub(super) fn name_dirs_of(names: &mut Names, path: &Path) {
    let above = path.ancestors().skip(1).filter(|dir| !is_root(dir));
    names.extend(above.map(|dir| (dir.to_owned(), DIR)));
}

/// Removes entries whose directory is missing.
pub(super) fn forget_unreachable(names: &mut Names) {
    let dirs: BTreeSet<PathBuf> =
        names.iter().filter(|(_, inode)| **inode == DIR).map(|(path, _)| path.clone()).collect();
    names.retain(|path, _| path.ancestors().skip(1).all(|dir| is_root(dir) || dirs.contains(dir)));
}

#[derive(Clone, Debug)]
pub(super) struct NameChange {
    /// Its operation number.
    pub(super) number: u64,
    pub(super) entry: EntryChange,
}

/// A change to an entry. It names the inode, so that it never affects another file if earlier changes are lost.
#[derive(Clone, Debug)]
pub(super) enum EntryChange {
    Made(PathBuf, u64),
    /// `former`: the names that the entry had since it was last durable. Other links to the file stay.
    Renamed {
        to: PathBuf,
        inode: u64,
        former: Vec<PathBuf>,
    },
    Removed(PathBuf, u64),
}

/// `path`, and the names from which `pending` renames led to it.
pub(super) fn former_names(pending: &[NameChange], path: &Path, inode: u64) -> Vec<PathBuf> {
    let last = pending.iter().rev().find(|change| change.target() == (path, inode));
    let mut names = match last.map(|change| &change.entry) {
        Some(EntryChange::Renamed { former, .. }) => former.clone(),
        _ => Vec::new(),
    };
    names.push(path.to_owned());
    names
}

impl NameChange {
    /// The name that changes, and its inode.
    pub(super) fn target(&self) -> (&Path, u64) {
        let (EntryChange::Made(path, inode)
        | EntryChange::Renamed { to: path, inode, .. }
        | EntryChange::Removed(path, inode)) = &self.entry;
        (path, *inode)
    }

    pub(super) fn is_in(&self, dir: &Path) -> bool {
        self.target().0.parent().is_some_and(|parent| parent == dir || is_root(parent) && is_root(dir))
    }

    pub(super) fn apply(self, names: &mut Names) {
        match self.entry {
            EntryChange::Made(path, inode) => {
                names.insert(path, inode);
            }
            EntryChange::Renamed { to, inode, former } => {
                names.retain(|path, other| *other != inode || !former.contains(path));
                names.insert(to, inode);
            }
            EntryChange::Removed(path, inode) => {
                if names.get(&path) == Some(&inode) {
                    names.remove(&path);
                }
            }
        }
    }
}
