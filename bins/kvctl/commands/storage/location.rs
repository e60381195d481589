//! Where backups are kept: in a directory or in a bucket. The path of an object is its address, `s3://BUCKET/KEY`.

use std::path::Path;
use std::sync::Arc;

use quorate_store::DiskError;
use quorate_store::disk::RunFile;
use quorate_wal::Io;

use super::Problem;
use super::destination::Destination;
#[cfg(feature = "s3")]
use super::s3::open as open_bucket;

/// The files of backups. [`Io`] reads all of them and replaces the small ones.
pub trait Location: Io {
    /// Whether it is a file system of this machine, from which reading costs little.
    fn is_local(&self) -> bool;

    /// Copies `run` from a snapshot into `dir`, where it gets its name only when it is whole. Only a local copy is verified.
    fn put_run(&self, from: (&dyn Io, &Path), dir: &Path, run: &RunFile) -> Result<(), DiskError>;

    /// Whether a new backup may use the intact run at `path`, instead of copying it again.
    fn may_share(&self, _path: &Path) -> Result<bool, Problem> {
        Ok(true)
    }

    /// Removes a file, or a directory with all that is in it. It need not exist.
    fn remove_all(&self, path: &Path) -> Result<(), DiskError>;

    /// Frees the parts of unfinished uploads whose paths begin with the text of `start`.
    fn abort_uploads(&self, _start: &Path) -> Result<(), Problem> {
        Ok(())
    }

    /// Whether a directory could not be synced.
    fn has_skipped_sync(&self) -> bool {
        false
    }
}

/// The location that has `path`. Nothing is read or sent yet.
pub fn open(path: &Path) -> Result<Arc<dyn Location>, Problem> {
    let text = path.to_string_lossy();
    match text.split_once("://").filter(|(scheme, _)| !scheme.contains('/')) {
        None => Ok(Arc::new(Destination::default())),
        Some(("s3", rest)) => open_bucket(rest),
        Some((scheme, _)) => Err(Problem::refused(
            format!("{scheme}:// is not supported"),
            "a directory, or s3://BUCKET/PATH; AWS_ENDPOINT_URL names the server",
        )),
    }
}

#[cfg(not(feature = "s3"))]
fn open_bucket(_: &str) -> Result<Arc<dyn Location>, Problem> {
    Err(Problem::refused("this kvctl was built without S3", "a directory, or a build with the feature `s3`"))
}
