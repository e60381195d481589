//! The directory in which Redis 7 and later keep their log: a base, the files that continue it, and a manifest that lists them.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufReader};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use quorate_interchange::aof::Commands;

/// The manifest, if `source` is one or is a directory.
pub(super) fn of_source(source: &Path) -> io::Result<Option<PathBuf>> {
    let is_manifest = |path: &Path| path.extension().is_some_and(|ending| ending == "manifest");
    if !source.is_dir() {
        return Ok(is_manifest(source).then(|| source.to_owned()));
    }
    let paths = source.read_dir()?.map(|found| Ok(found?.path())).collect::<io::Result<Vec<_>>>()?;
    match &paths.into_iter().filter(|path| is_manifest(path)).collect::<Vec<_>>()[..] {
        [only] => Ok(Some(only.clone())),
        _ => Err(invalid(
            "it is a directory, but not the appendonlydir of one Redis; name a file in it, or use `kvctl restore` for a backup",
        )),
    }
}

/// The names and the files of the log, in their order. All are opened at once, because a running Redis may replace them.
pub(super) fn open_files(manifest: &Path) -> io::Result<Vec<(String, File)>> {
    let (mut lines, mut files) = (Commands::new(BufReader::new(File::open(manifest)?)), Vec::new());
    while let Some((_, words)) = lines.next_command()? {
        let field = |name: &str| {
            words.chunks_exact(2).find(|pair| pair[0] == name.as_bytes()).map(|pair| &pair[1][..])
        };
        let (at, name) = match (field("type"), field("file").filter(|name| !name.contains(&b'/'))) {
            (Some(b"b"), Some(name)) => (0, name),
            (Some(b"i"), Some(name)) => (files.len(), name),
            // A file of the history, which the base includes.
            (Some(b"h"), _) => continue,
            _ => return Err(invalid("it is not the manifest of an append-only directory of Redis")),
        };
        let shown = String::from_utf8_lossy(name).into_owned();
        let file = File::open(manifest.with_file_name(OsStr::from_bytes(name)))
            .map_err(|error| in_file(&shown, &error))?;
        files.insert(at, (shown, file));
    }
    Ok(files)
}

/// Whether Redis has named `path` as one file of such a directory.
pub(super) fn is_part(path: &Path) -> bool {
    let name = path.to_string_lossy();
    name.ends_with(".base.aof") || name.ends_with(".incr.aof")
}

pub(super) fn in_file(name: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{name}: {error}"))
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
