//! The file in which `watch` keeps its cursor, as one line of text.

use std::io;
use std::path::Path;

use quorate_config::InputLimit;
use quorate_types::{bare_value, decode_text};
use rustix::io::Errno;

use crate::output::answer::{Abort, Answer};
use crate::output::files::{self, Readers};

const LIMIT: InputLimit = InputLimit::new("a cursor file", 256 << 10);

/// The problem of a file whose text is no cursor.
pub const DAMAGED: &str = "is damaged, or was not written by `kvctl watch`";

/// The cursor at `path`; `None` if there is no file yet.
pub fn read(path: &Path) -> Result<Option<String>, Answer> {
    // Reading a pipe could block, and saving would replace a device.
    if path.exists() && !path.is_file() {
        return Err(files::refused(
            &format!("{} is not a regular file", path.display()),
            "another --cursor-file",
        ));
    }
    let bytes = match LIMIT.read_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| files::unusable("read", path, &error))?,
    };
    let text = decode_text(&bytes).map_err(|_| refused(path, DAMAGED))?;
    // The file may be a secret that was named by mistake, so no message shows its text.
    match bare_value(&text) {
        "" => Err(refused(path, "is empty")),
        cursor if cursor.contains(char::is_whitespace) => Err(refused(path, DAMAGED)),
        cursor => Ok(Some(cursor.to_owned())),
    }
}

/// Replaces the cursor at `path`. If standard output is a file, it is synced first, so that a power loss can't keep the
/// cursor and lose its events.
pub fn save(path: &Path, cursor: &str) -> Result<(), Abort> {
    match rustix::fs::fsync(io::stdout()) {
        Ok(()) | Err(Errno::INVAL | Errno::ROFS) => {
            Ok(files::replace(path, &format!("{cursor}\n"), Readers::All)?)
        }
        Err(error) => Err(io::Error::from(error).into()),
    }
}

/// The answer if the file at `path` has no cursor for this watch.
pub fn refused(path: &Path, problem: &str) -> Answer {
    let why = format!("the cursor file {} {problem}", path.display());
    files::refused(&why, "another --cursor-file; with a file that does not exist, the watch begins anew")
}
