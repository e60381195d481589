//! Writes the files of `cert`, `user` and `watch`, which another process may read at any moment.

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use serde_json::json;

use crate::output::answer::Answer;
use crate::output::exit::Exit;

/// The permissions of a new file.
#[derive(Clone, Copy, Debug)]
pub enum Readers {
    Owner = 0o600,
    All = 0o644,
}

/// Replaces the file at `path` in one step. It keeps its owner and permissions, so that the node still reads it after `sudo`.
pub fn replace(path: &Path, text: &str, readers: Readers) -> Result<(), Answer> {
    let written = || {
        // The file that a link points to.
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        fs::create_dir_all(path.parent().unwrap_or(Path::new("")))?;
        let temporary = path.with_added_extension(format!("{}.tmp", std::process::id()));
        // A process with the same id may have been killed here. In a container, the id is always the same.
        let _ = fs::remove_file(&temporary);
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(readers as u32).open(&temporary)?;
        let mut complete = || {
            if let Ok(old) = fs::metadata(&path) {
                fchown(&file, Some(old.uid()), Some(old.gid()))?;
                file.set_permissions(Permissions::from_mode(old.mode()))?;
            }
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, &path)
        };
        complete().inspect_err(|_| drop(fs::remove_file(&temporary)))
    };
    written().map_err(|error| unusable("write", path, &error))
}

/// Writes a new file that only its owner can read. Fails if anything is at `path`, even a link.
pub fn create_secret(path: &Path, secret: &str) -> Result<(), Answer> {
    let written = || {
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(Readers::Owner as u32).open(path)?;
        file.write_all(secret.as_bytes())
            .and_then(|()| file.sync_all())
            .inspect_err(|_| drop(fs::remove_file(path)))
    };
    written().map_err(|error| unusable("write", path, &error))
}

/// The answer if a file can't be read or written.
pub fn unusable(action: &str, path: &Path, error: &io::Error) -> Answer {
    let why = format!("can't {action} {}: {error}", path.display());
    let advice = "check the path, its permissions and the disk, then again";
    failed(Exit::Files, &why, "this file is unchanged", advice)
}

/// The answer for a request that is not carried out.
pub fn refused(why: &str, advice: &str) -> Answer {
    failed(Exit::Usage, why, "nothing was changed", advice)
}

fn failed(exit: Exit, why: &str, state: &str, advice: &str) -> Answer {
    let fields = json!({ "result": if exit == Exit::Usage { "rejected" } else { "failed" }, "error": why, "try": advice });
    Answer::failure(exit, fields, format!("error: {why}\n  state: {state}\n  try:   {advice}\n"))
}
