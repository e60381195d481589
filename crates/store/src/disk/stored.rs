//! Reads all records of a data directory or snapshot from its runs, for tools that don't start a store.

use std::ops::ControlFlow;
use std::path::Path;

use quorate_types::{BucketId, KeyspaceId, Record, RecordRef, Version};
use quorate_wal::Io;

use super::bucket_reader::{BucketReader, Reading};
use super::catalog::Catalog;
use super::manifest::Manifest;
use super::runs::Runs;
use crate::entry::{Entry, Kind};
use crate::error::DiskError;

/// Calls `visit` with each record of the runs in the data directory or snapshot `dir`, by keyspace, token and key. The log is not
/// read.
///
/// # Errors
/// Also for damage in a section, and for a value that was lost.
pub fn for_each_record(
    io: &dyn Io,
    dir: &Path,
    mut visit: impl FnMut(KeyspaceId, &[u8], RecordRef<'_>) -> ControlFlow<()>,
) -> Result<(), DiskError> {
    let mut failure = None;
    for_each_stored(io, dir, |bucket, stored| match stored {
        Stored::Record(key, record) => visit(bucket.keyspace, key, record).map_break(|()| failure = None),
        Stored::LostValue(key, _) => {
            failure.get_or_insert_with(|| DiskError::value_lost(dir, key));
            ControlFlow::Continue(())
        }
        Stored::Unreadable(why) => {
            failure = Some(why);
            ControlFlow::Break(())
        }
    })?;
    failure.map_or(Ok(()), Err)
}

/// What [`for_each_stored`] finds in a bucket.
#[derive(Debug)]
#[non_exhaustive]
pub enum Stored<'a> {
    /// A key with its record.
    Record(&'a [u8], RecordRef<'a>),
    /// A key whose value was lost before the run was written, with the version of that value.
    LostValue(&'a [u8], Version),
    /// The bucket can't be read. None of its records is visited.
    Unreadable(DiskError),
}

/// As [`for_each_record`], but reports lost values and damaged buckets to `visit`, and continues after them.
///
/// # Errors
/// The manifest or a run can't be opened; nothing was visited.
pub fn for_each_stored(
    io: &dyn Io,
    dir: &Path,
    visit: impl FnMut(BucketId, Stored<'_>) -> ControlFlow<()>,
) -> Result<(), DiskError> {
    for_each_selected(io, dir, |_| true, visit)
}

/// As [`for_each_stored`], but reads only the selected buckets.
///
/// # Errors
/// The manifest or a run can't be opened; nothing was visited.
pub fn for_each_selected(
    io: &dyn Io,
    dir: &Path,
    is_selected: impl Fn(BucketId) -> bool,
    mut visit: impl FnMut(BucketId, Stored<'_>) -> ControlFlow<()>,
) -> Result<(), DiskError> {
    let missing = || DiskError::io("read", Manifest::path(dir))(std::io::ErrorKind::NotFound.into());
    let (manifest, catalog) = Catalog::read(io, dir)?.ok_or_else(missing)?;
    let runs = Runs::open(io, dir, &catalog, &manifest)?;
    let mut reader = BucketReader::new(&runs, .., Reading::AllValues);
    for bucket in runs.buckets(..).into_iter().filter(|bucket| is_selected(*bucket)) {
        let mark = catalog.truncation(bucket.keyspace);
        let visit_entry = |entry: Entry<'_>| match entry.held().and_then(|held| held.over(mark)) {
            None => ControlFlow::Continue(()),
            Some(held) if entry.kind == Kind::Lost && held.is_cold() => {
                visit(bucket, Stored::LostValue(entry.hashed.key, held.version()))
            }
            Some(held) => {
                let siblings = mark.and_then(|mark| held.shortened_by(mark));
                visit(
                    bucket,
                    Stored::Record(entry.hashed.key, siblings.as_ref().map_or(held.record, Record::view)),
                )
            }
        };
        reader.open(bucket);
        let visited = visit_if_readable(&mut reader, visit_entry);
        if visited.unwrap_or_else(|why| visit(bucket, Stored::Unreadable(why))).is_break() {
            break;
        }
    }
    Ok(())
}

/// Visits the entries of the open bucket. One with several pieces is read twice, so that damage is found before any visit.
fn visit_if_readable(
    reader: &mut BucketReader,
    mut visit: impl FnMut(Entry<'_>) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, DiskError> {
    if reader.has_several_pieces()? {
        let mut trial = reader.clone();
        while !trial.is_done() {
            trial.next_piece()?;
        }
    }
    while !reader.is_done() {
        if reader.next_piece()?.into_iter().try_for_each(&mut visit).is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}
