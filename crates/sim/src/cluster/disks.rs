//! Copies the files of a simulated disk, and finds places in them to damage.

use std::path::{Path, PathBuf};

use quorate_wal::testkit::{SimIo, SplitMix};

pub(super) const SECTOR_BYTES: u64 = 512;

/// The data of a disk.
#[derive(Clone, Debug)]
pub struct DiskImage(pub(super) Vec<(PathBuf, Vec<u8>)>);

impl DiskImage {
    /// With the file `topology` of a `later` image: a disk whose log has lost all that it got in between.
    pub(crate) fn with_topology_of(mut self, later: DiskImage) -> DiskImage {
        self.0.retain(|(path, _)| !path.ends_with("topology"));
        self.0.extend(later.0.into_iter().filter(|(path, _)| path.ends_with("topology")));
        self
    }

    pub(super) fn write_to(&self, disk: &SimIo) {
        // Deleted names that are not synced would come back with the next power cut.
        disk.cut_power();
        disk.paths().iter().for_each(|path| disk.vanish(path));
        self.0.iter().for_each(|(path, bytes)| disk.set_contents(path, bytes.clone()));
    }
}

/// All files with their contents.
pub(crate) fn files(disk: &SimIo) -> impl Iterator<Item = (PathBuf, Vec<u8>)> {
    disk.paths().into_iter().filter_map(|path| disk.contents(&path).map(|bytes| (path, bytes)))
}

/// Flips a bit in one of the `files`, if there is any, within the length that is given with it.
pub(super) fn flip_bit(disk: &SimIo, files: &[(PathBuf, usize)], random: &mut SplitMix) {
    if !files.is_empty() {
        let (path, bytes) = &files[random.below(files.len() as u64) as usize];
        disk.flip_bit(path, random.below(*bytes as u64), random.below(8) as u8);
    }
}

/// The segments of the hint logs that are in use, each with the length of its written part.
pub(super) fn hint_segments(disk: &SimIo) -> Vec<(PathBuf, usize)> {
    let segments = files(disk).filter(|(path, _)| {
        let is_in_use = path.parent().is_some_and(|dir| dir.extension().is_none());
        is_in_use && path.iter().any(|name| name == "hints") && path.extension().is_some_and(|it| it == "seg")
    });
    segments
        .filter_map(|(path, bytes)| Some((path, bytes.iter().rposition(|byte| *byte != 0)? + 1)))
        .collect()
}

/// Whether a file is a run.
pub(crate) fn is_run(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "run")
}

/// The file and offset of a sector, by its index among those that are not empty, modulo their number. `None`: all are
/// empty.
pub(super) fn sector_of(disk: &SimIo, number: u64) -> Option<(PathBuf, u64)> {
    let mut places = Vec::new();
    for (path, contents) in files(disk) {
        let sectors = contents.chunks(SECTOR_BYTES as usize).zip((0..).step_by(SECTOR_BYTES as usize));
        let full = sectors.filter(|(bytes, _)| bytes.iter().any(|byte| *byte != 0));
        places.extend(full.map(|(_, offset)| (path.clone(), offset)));
    }
    let at = number.checked_rem(places.len() as u64)?;
    Some(places.swap_remove(at as usize))
}
