//! Where backups are kept: in a directory or in a bucket. The path of an object is its address, `s3://BUCKET/KEY`.

use std::path::Path;
use std::sync::Arc;

use quorate_store::DiskError;
use quorate_store::disk::RunFile;
use quorate_wal::Io;

use crate::destination::Destination;
use crate::error::{Error, Refused};
#[cfg(feature = "s3")]
use crate::s3::open as open_bucket;

/// The files of backups. [`Io`] reads all of them and replaces the small ones.
pub(crate) trait Location: Io {
    /// Whether it is a file system of this machine, from which reading costs little.
    fn is_local(&self) -> bool;

    /// Copies `run` from a snapshot into `dir`, where it gets its name only when it is whole. Only a local copy is verified.
    fn put_run(&self, from: (&dyn Io, &Path), dir: &Path, run: &RunFile) -> Result<(), DiskError>;

    /// Whether a new backup may use the intact run at `path`, instead of copying it again.
    fn may_share(&self, _path: &Path) -> Result<bool, Error> {
        Ok(true)
    }

    /// Removes a file, or a directory with all that is in it. It need not exist.
    fn remove_all(&self, path: &Path) -> Result<(), DiskError>;

    /// Frees the parts of unfinished uploads whose paths begin with the text of `start`.
    fn abort_uploads(&self, _start: &Path) -> Result<(), Error> {
        Ok(())
    }

    /// Whether a directory could not be synced.
    fn has_skipped_sync(&self) -> bool {
        false
    }
}

/// The location that has `path`. Nothing is read or sent yet.
pub(crate) fn open(path: &Path) -> Result<Arc<dyn Location>, Error> {
    open_with(path, &|name| std::env::var(name).ok())
}

/// Refuses a `path` or settings with which no backup can begin, if `variable` returns its environment. Nothing is sent.
pub fn check_location(path: &Path, variable: &dyn Fn(&str) -> Option<String>) -> Result<(), Error> {
    open_with(path, variable).map(drop)
}

fn open_with(path: &Path, variable: &dyn Fn(&str) -> Option<String>) -> Result<Arc<dyn Location>, Error> {
    let text = path.to_string_lossy();
    match text.split_once("://").filter(|(scheme, _)| !scheme.contains('/')) {
        None => Ok(Arc::new(Destination::default())),
        Some(("s3", rest)) => open_bucket(rest, variable),
        Some((scheme, _)) => Err(Refused::Scheme(scheme.to_owned()).into()),
    }
}

#[cfg(not(feature = "s3"))]
fn open_bucket(_: &str, _: &dyn Fn(&str) -> Option<String>) -> Result<Arc<dyn Location>, Error> {
    Err(Refused::WithoutS3.into())
}
