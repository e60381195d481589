//! The data directory of a demo.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// The folder of the data: kept, or removed when dropped.
pub struct Folder {
    pub path: PathBuf,
    pub kept: bool,
}

impl Folder {
    /// `named`, made if it is not there; else a new temporary one.
    pub fn open(named: Option<&Path>) -> io::Result<Folder> {
        if let Some(named) = named {
            std::fs::create_dir_all(named)?;
            return Ok(Folder { path: named.to_owned(), kept: true });
        }
        let pid = std::process::id();
        for count in 0.. {
            let path = std::env::temp_dir().join(format!("quorate-demo-{pid}-{count}"));
            match DirBuilder::new().mode(0o700).create(&path) {
                Ok(()) => return Ok(Folder { path, kept: false }),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }
        unreachable!("some name is free")
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if !self.kept {
            let _ = std::fs::remove_dir_all(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_temporary_folder_goes_and_a_named_one_stays() {
        let temporary = Folder::open(None).unwrap();
        let path = temporary.path.clone();
        assert!(path.is_dir() && !temporary.kept);
        drop(temporary);
        assert!(!path.exists());

        let parent = tempfile::tempdir().unwrap();
        let named = parent.path().join("a/b");
        drop(Folder::open(Some(&named)).unwrap());
        assert!(named.is_dir());
    }
}
