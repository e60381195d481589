//! The file `log-ends`: where the log ended at each start of the node.
//!
//! Peers remember up to where the log was durable in some generation. An older copy of the disk ends before that, but it may take
//! writes and restart before it meets them. This file still has the shorter end then.
//!
//! Invariants:
//! - a start is durable here before the log gets a new record;
//! - a start that is missing here, such as one of an older release, never makes a sound log seem shorter.

use std::path::Path;

use bytes::{Buf, BufMut};
use quorate_types::{Generation, mutant};
use quorate_wal::Io;

use super::envelope::{self, Kind};
use crate::error::DiskError;

const KIND: Kind = Kind { magic: *b"QRLOGEN\n", version: 1, bytes_max: envelope::SMALL };
/// Further starts displace earlier ones, so that the file stays small.
const STARTS_MAX: usize = 2_048;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Start {
    /// The generation that the disk had before.
    pub previous: Generation,
    pub generation: Generation,
    /// The last record (LSN) that the log had.
    pub log_end: u64,
}

/// Where the log of a data directory ended at each start but the first, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogEnds(Vec<Start>);

impl LogEnds {
    /// Those of a log that ends at `log_end`, and of whose earlier starts nothing is known.
    pub fn at(log_end: u64) -> LogEnds {
        LogEnds(vec![Start { previous: Generation(u64::MAX), generation: Generation(u64::MAX), log_end }])
    }

    /// Adds `start` to the file. A damaged file is set aside and added to `skipped`.
    pub(super) fn record(
        io: &dyn Io,
        dir: &Path,
        start: Start,
        skipped: &mut Vec<DiskError>,
    ) -> Result<LogEnds, DiskError> {
        let path = dir.join("log-ends");
        let mut ends = match envelope::read(io, &path, KIND, LogEnds::decode) {
            Err(damage) if damage.is_damage() => {
                io.rename(&path, &path.with_extension("damaged"))
                    .map_err(DiskError::io("set aside", &path))?;
                skipped.push(damage);
                LogEnds::default()
            }
            read => read?.unwrap_or_default(),
        };
        ends.push(start);
        envelope::publish(io, &path, KIND, &ends.encode())?;
        Ok(ends)
    }

    fn push(&mut self, start: Start) {
        // A start that ended before it had published its generation has reported nothing.
        self.0.retain(|earlier| earlier.generation <= start.previous);
        self.0.push(start);
        if self.0.len() > STARTS_MAX {
            // If the log has not grown after a start, the next one has the same end.
            let repeated = self.0.windows(2).position(|pair| pair[0].log_end >= pair[1].log_end);
            self.0.remove(repeated.unwrap_or(0));
        }
    }

    /// The end at the current start.
    pub fn latest(&self) -> u64 {
        self.0.last().map_or(0, |start| start.log_end)
    }

    /// The lowest end at any start after `generation`. It is 0 if that generation has run only on another copy of this disk.
    pub fn lowest_after(&self, generation: Generation) -> u64 {
        mutant!(old_disks::MarkOutgrown => return self.latest());
        let later = self.0.iter().filter(|start| start.generation > generation);
        later.map(|start| if start.previous < generation { 0 } else { start.log_end }).min().unwrap_or(0)
    }

    /// Whether the log has grown between the first start after `generation` and the current one. If no start is known to be later,
    /// as with a clock that is behind, all count.
    pub fn has_grown_since(&self, generation: Generation) -> bool {
        mutant!(only_voter::EarlierWritesForgotten => return false);
        let first = self.0.iter().find(|start| start.generation > generation).or(self.0.first());
        first.is_some_and(|start| start.log_end < self.latest())
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for number in self.0.iter().flat_map(|start| [start.previous.0, start.generation.0, start.log_end]) {
            out.put_u64_le(number);
        }
        out
    }

    fn decode(payload: &[u8]) -> Option<LogEnds> {
        let start = |mut rest: &[u8]| {
            let mut next = || rest.try_get_u64_le().ok();
            Some(Start { previous: Generation(next()?), generation: Generation(next()?), log_end: next()? })
        };
        payload.chunks(3 * size_of::<u64>()).map(start).collect::<Option<_>>().map(LogEnds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends(starts: impl IntoIterator<Item = (u64, u64, u64)>) -> LogEnds {
        let mut ends = LogEnds::default();
        for (previous, generation, log_end) in starts {
            ends.push(Start { previous: Generation(previous), generation: Generation(generation), log_end });
        }
        ends
    }

    #[test]
    fn the_file_is_frozen_because_it_is_on_disk() {
        let golden = b"\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0";
        assert_eq!(ends([(1, 2, 3)]).encode(), golden);
        assert_eq!(LogEnds::decode(golden), Some(ends([(1, 2, 3)])));
        assert_eq!(LogEnds::decode(&golden[..23]), None);
    }

    #[test]
    fn a_log_that_has_grown_keeps_its_earlier_ends_and_has_nothing_of_the_generations_that_it_missed() {
        let ends = ends([(10, 20, 5), (20, 30, 900)]);
        assert_eq!([9, 10, 15, 20, 31].map(|it| ends.lowest_after(Generation(it))), [5, 5, 0, 900, 0]);
    }

    #[test]
    fn neither_the_starts_of_an_older_release_nor_a_failed_start_shorten_the_log() {
        let downgraded = ends([(10, 20, 5), (40, 50, 900)]);
        assert_eq!([20, 30, 40].map(|it| downgraded.lowest_after(Generation(it))), [900; 3]);
        assert_eq!(ends([(10, 99, 5), (10, 20, 5), (20, 30, 900)]).lowest_after(Generation(20)), 900);
    }

    #[test]
    fn starts_without_writes_displace_no_shorter_end_and_the_file_stays_small() {
        let idle = (2..2 * STARTS_MAX as u64).map(|previous| (previous, previous + 1, 900));
        let ends = ends([(1, 2, 5)].into_iter().chain(idle));
        assert_eq!(ends.lowest_after(Generation(1)), 5);
        assert!(envelope::wrap(KIND, &ends.encode()).len() as u64 <= KIND.bytes_max);
    }
}
