//! The microseconds that programs get from `TIME`.
//!
//! Rate limiters name each request by its microsecond, so a script must see a later one than the last script that wrote its key.
//! No record stores that time. Instead:
//! - a round or a run [begins after](first_us_after) the version that it builds on;
//! - each instruction that reads the time uses up one microsecond;
//! - what it commits has a version that is not before the last of these.

use quorate_types::{FutureStamps, Timestamp};
use quorate_wire::{Instruction, Program};

use crate::args::Args;

/// Twice the default of `clock_skew_max`. A version that is further ahead comes from a wrong clock, and following it would stop
/// the time until the clocks have caught up.
const LEAD_MS_MAX: u64 = 10_000;

/// How many microseconds `program` may use up.
pub fn readings_max(program: &Program) -> u64 {
    let may_read = |instruction: &&Instruction| match instruction {
        Instruction::Script(_) => true,
        Instruction::Command(buffer, spans) => spans.len() == 1 && Args::new(buffer, 0, spans).is(0, "TIME"),
        Instruction::Reply(_) => false,
    };
    program.instructions.iter().filter(may_read).count() as u64
}

/// The time of the first program that builds on the version `base`, when the clock shows `wall_us`.
pub fn first_us_after(base: Timestamp, wall_us: u64) -> u64 {
    let is_wrong = FutureStamps::issued(base) || base.wall_ms() > wall_us / 1_000 + LEAD_MS_MAX;
    if is_wrong { wall_us } else { wall_us.max(base.wall_us() + 1) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_follows_a_version_unless_that_comes_from_a_wrong_clock() {
        let bases = [4_000, 5_007, 5_999, 3_000_000, 60_000_000].map(Timestamp::from_wall_us);
        assert_eq!(bases.map(|base| first_us_after(base, 5_007)), [5_007, 5_008, 6_000, 3_000_001, 5_007]);
        assert_eq!(first_us_after(Timestamp::from_parts(5, 0x7fff), 5_007), 6_000);
        assert_eq!(first_us_after(Timestamp::from_parts(7_000, 0x8000), 5_007), 5_007);
    }
}
