//! A position on the earth, and the score that stands for it.
//!
//! Each axis is divided into 2^26 steps, and a score interleaves the bits of the two numbers, with the longitude in the higher
//! bit of each pair. So a cell of the grid, at any level, is one range of scores. The upper end of an axis has the number 2^26.

const AXIS_BITS: u32 = 26;
const STEPS: f64 = (1 << AXIS_BITS) as f64;
/// The earth counts as a sphere of this radius, as in Redis.
pub(super) const EARTH_RADIUS_METRES: f64 = 6_372_797.560_856;

/// An axis that reaches this many degrees to each side of zero.
#[derive(Clone, Copy, Debug)]
pub(super) struct Axis(pub(super) f64);

pub(super) const LONGITUDE: Axis = Axis(180.0);
/// It ends where the maps of the Web Mercator projection do.
pub(super) const LATITUDE: Axis = Axis(85.051_128_78);

impl Axis {
    /// The step that has `degrees`, or the nearest one.
    pub(super) fn step_of(self, degrees: f64) -> u32 {
        ((degrees.clamp(-self.0, self.0) + self.0) / (2.0 * self.0) * STEPS) as u32
    }

    fn middle_of(self, step: u32) -> f64 {
        let start_of = |step: f64| step / STEPS * (2.0 * self.0) - self.0;
        start_of(step.into()).midpoint(start_of(f64::from(step) + 1.0)).min(self.0)
    }
}

/// Degrees within the two axes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Position {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Position {
    pub(super) fn new(longitude: f64, latitude: f64) -> Option<Position> {
        (longitude.abs() <= LONGITUDE.0 && latitude.abs() <= LATITUDE.0)
            .then_some(Position { longitude, latitude })
    }

    /// The middle of the cell of `score`. Every score has one, even if `GEOADD` has not written it.
    pub(super) fn of_score(score: f64) -> Position {
        let (column, row) = (even_bits(score as u64 >> 1), even_bits(score as u64));
        Position { longitude: LONGITUDE.middle_of(column), latitude: LATITUDE.middle_of(row) }
    }

    pub(super) fn score(self) -> f64 {
        interleave(LONGITUDE.step_of(self.longitude), LATITUDE.step_of(self.latitude)) as f64
    }

    /// The standard geohash, whose latitudes reach the poles. Its eleventh character is always 0, because a score has too few bits.
    pub(super) fn geohash(self) -> Vec<u8> {
        const DIGITS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let bits = interleave(LONGITUDE.step_of(self.longitude), Axis(90.0).step_of(self.latitude));
        (1..=10)
            .map(|digit| DIGITS[(bits >> (2 * AXIS_BITS - 5 * digit)) as usize % 32])
            .chain([b'0'])
            .collect()
    }

    /// The distance along a great circle, by the haversine formula.
    pub(super) fn metres_to(self, other: Position) -> f64 {
        let (from, to) = (self.latitude.to_radians(), other.latitude.to_radians());
        let across = ((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0).sin();
        if across == 0.0 {
            return EARTH_RADIUS_METRES * (to - from).abs();
        }
        let haversine = ((to - from) / 2.0).sin().powi(2) + from.cos() * to.cos() * across * across;
        // Between opposite points, rounding can take it above 1.
        2.0 * EARTH_RADIUS_METRES * haversine.min(1.0).sqrt().asin()
    }
}

/// Each mask keeps groups of bits that are twice as long as those of the one before it.
const MASKS: [u64; 6] = [
    0x5555_5555_5555_5555,
    0x3333_3333_3333_3333,
    0x0f0f_0f0f_0f0f_0f0f,
    0x00ff_00ff_00ff_00ff,
    0x0000_ffff_0000_ffff,
    0x0000_0000_ffff_ffff,
];

/// The number of the cell in this column and row, in the order of scores.
pub(super) fn interleave(column: u32, row: u32) -> u64 {
    let spread =
        |number: u32| (0..5).rfold(u64::from(number), |bits, at| (bits | bits << (1 << at)) & MASKS[at]);
    spread(column) << 1 | spread(row)
}

fn even_bits(bits: u64) -> u32 {
    (0..5).fold(bits & MASKS[0], |bits, at| (bits | bits >> (1 << at)) & MASKS[at + 1]) as u32
}
