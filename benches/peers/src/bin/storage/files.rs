//! The files below a directory: their size, and whether the page cache has them.

use std::fs::File;
use std::path::Path;

use anyhow::Result;
use rustix::fs::{Advice, fadvise};

/// Their bytes.
pub fn size(dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    for_each(dir, &mut |file| file.metadata().map(|metadata| bytes += metadata.len()))?;
    Ok(bytes)
}

/// Drops them from the page cache.
pub fn forget(dir: &Path) -> Result<()> {
    for_each(dir, &mut |file| {
        file.sync_data()?;
        Ok(fadvise(file, 0, None, Advice::DontNeed)?)
    })
}

/// Reads them into the page cache, as far as it has room.
pub fn read(dir: &Path) -> Result<()> {
    for_each(dir, &mut |mut file| std::io::copy(&mut file, &mut std::io::sink()).map(drop))
}

fn for_each(path: &Path, visit: &mut impl FnMut(File) -> std::io::Result<()>) -> Result<()> {
    if path.is_dir() {
        return std::fs::read_dir(path)?.try_for_each(|entry| for_each(&entry?.path(), visit));
    }
    if path.is_file() {
        visit(File::open(path)?)?;
    }
    Ok(())
}
