//! The file `starts`: an id for each start of the node, and the last checkpoint that it published.
//!
//! A copy of a data directory has the disk id of its original, and uses its later checkpoint numbers for other changes. Suppose that
//! a volume goes back to a snapshot with checkpoint 7, and reaches checkpoint 20 again. A watcher that was at checkpoint 12 before
//! has changes that the disk no longer has. Its position names the start that gave it out, and the disk either does not know that
//! start, or knows that it ended at checkpoint 7.
//!
//! Invariants:
//! - the id of a start is durable before the node serves;
//! - the first start of a directory has the id 0 and writes no file. All starts of release 0.3.0 have that id too.
//!
//! Source: the timeline history of PostgreSQL.

use std::path::Path;

use bytes::{Buf, BufMut};
use quorate_types::Generation;
use quorate_wal::Io;

use super::envelope::{self, Kind};
use super::manifest::Manifest;
use crate::error::DiskError;

const KIND: Kind = Kind { magic: *b"QRSTART\n", version: 1, bytes_max: envelope::SMALL };
/// Earlier starts are forgotten, so that the file stays small.
const ENDED_MAX: usize = 4_096;

/// The starts of one data directory.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Starts {
    pub current: u32,
    /// The generation of the current start; 0 without a file.
    generation: u64,
    /// The id and the last checkpoint of each earlier start, oldest first.
    ended: Vec<(u32, u64)>,
}

impl Starts {
    /// Records a start with `generation`. `old` is the manifest that the previous start has left.
    ///
    /// A damaged file is set aside and added to `skipped`. No earlier start is known then, so watchers read their keys again.
    pub fn begin(
        io: &dyn Io,
        dir: &Path,
        old: &Manifest,
        generation: Generation,
        skipped: &mut Vec<DiskError>,
    ) -> Result<Starts, DiskError> {
        let path = dir.join("starts");
        let mut id = [0; 4];
        io.fill_random(&mut id).map_err(DiskError::io("draw random numbers for", &path))?;
        let id = u32::from_le_bytes(id).max(1);
        let starts = match envelope::read(io, &path, KIND, Starts::decode) {
            Err(damage) if damage.is_damage() => {
                io.rename(&path, &path.with_extension("damaged"))
                    .map_err(DiskError::io("set aside", &path))?;
                skipped.push(damage);
                Starts { current: id, generation: generation.0, ended: Vec::new() }
            }
            read => {
                let mut starts = read?.unwrap_or_default();
                starts.advance(old, id, generation);
                starts
            }
        };
        envelope::publish(io, &path, KIND, &starts.encode())?;
        Ok(starts)
    }

    fn advance(&mut self, old: &Manifest, id: u32, generation: Generation) {
        self.ended.push((self.current, old.checkpoint));
        // A release without this file may have run since it was written.
        if self.current != 0 && self.generation != old.generation.0 {
            self.ended.push((0, old.checkpoint));
        }
        self.ended.drain(..self.ended.len().saturating_sub(ENDED_MAX));
        (self.current, self.generation) = (id, generation.0);
    }

    /// The last checkpoint of the earlier start with this id.
    pub fn last_checkpoint_of(&self, start: u32) -> Option<u64> {
        self.ended.iter().rfind(|(id, _)| *id == start).map(|(_, checkpoint)| *checkpoint)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (id, number) in [&(self.current, self.generation)].into_iter().chain(&self.ended) {
            out.put_u32_le(*id);
            out.put_u64_le(*number);
        }
        out
    }

    fn decode(payload: &[u8]) -> Option<Starts> {
        let pair = |mut rest: &[u8]| Some((rest.try_get_u32_le().ok()?, rest.try_get_u64_le().ok()?));
        let mut pairs = payload.chunks(size_of::<u32>() + size_of::<u64>()).map(pair);
        let (current, generation) = pairs.next()??;
        Some(Starts { current, generation, ended: pairs.collect::<Option<_>>()? })
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::Timestamp;
    use quorate_wal::{LogId, Lsn};

    use super::*;

    fn manifest(generation: u64, checkpoint: u64) -> Manifest {
        Manifest {
            version: 4,
            log_id: LogId::new(1),
            replay_point: Lsn::ZERO,
            clock_ceiling: Timestamp(0),
            generation: Generation(generation),
            checkpoint,
        }
    }

    #[test]
    fn the_file_is_frozen_because_it_is_on_disk() {
        let starts = Starts { current: 1, generation: 2, ended: vec![(3, 4)] };
        let golden = b"\x01\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\x04\0\0\0\0\0\0\0";
        assert_eq!(starts.encode(), golden);
        assert_eq!(Starts::decode(golden), Some(starts));
        assert_eq!([0, 11, 23].map(|end| Starts::decode(&golden[..end])), [None, None, None]);
    }

    #[test]
    fn the_checkpoints_of_an_older_release_count_also_after_a_downgrade() {
        let mut starts = Starts::default();
        starts.advance(&manifest(100, 7), 1, Generation(101));
        starts.advance(&manifest(101, 9), 2, Generation(102));
        assert_eq!([0, 1, 5].map(|id| starts.last_checkpoint_of(id)), [Some(7), Some(9), None]);
        starts.advance(&manifest(103, 20), 3, Generation(104));
        assert_eq!([0, 1, 2].map(|id| starts.last_checkpoint_of(id)), [Some(20), Some(9), Some(20)]);
    }

    #[test]
    fn the_oldest_starts_are_forgotten_before_the_file_is_too_large() {
        let mut starts = Starts::default();
        for id in 1..=2 * ENDED_MAX as u32 {
            starts.advance(&manifest(u64::from(id) - 1, 1), id, Generation(id.into()));
        }
        assert_eq!([4_095, 4_096].map(|id| starts.last_checkpoint_of(id)), [None, Some(1)]);
        assert!(envelope::wrap(KIND, &starts.encode()).len() as u64 <= KIND.bytes_max);
    }
}
