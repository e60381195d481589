//! Keys that can be imported, but that an application can't use as it did in its source.

use quorate_interchange::Entry;
use quorate_types::collection::{Collection, Kind};

/// Redis stores a position as an integer of 52 bits. Those below 44 bits are near the South Pole.
const POSITIONS: std::ops::Range<f64> = (1_u64 << 44) as f64..(1_u64 << 52) as f64;

/// What the user should know about `entry`, which has at least one value.
pub(super) fn of(entry: &Entry) -> Option<&'static str> {
    let value = &entry.values[0].bytes;
    let has_positions = |set: Collection<'_>| {
        set.kind() == Kind::SortedSet
            && set.iter().all(|one| POSITIONS.contains(&one.score) && one.score.fract() == 0.0)
    };
    if matches!(value[..], [b'H', b'Y', b'L', b'L', 0 | 1, 0, 0, 0, ..]) {
        Some("it is a HyperLogLog, and PFADD and PFCOUNT are not supported")
    } else if Collection::parse_header(value).ok().flatten().is_some_and(has_positions) {
        Some("its scores may be positions of GEOADD, and the GEO commands are not supported")
    } else {
        entry.caveat
    }
}
