//! The circle or box of a search, and the ranges of scores that cover it.

use std::f64::consts::{FRAC_PI_2, PI};
use std::ops::{Range, RangeInclusive};

use super::position::{EARTH_RADIUS_METRES, LATITUDE, LONGITUDE, Position, interleave};

/// An area is covered by at most this many cells. Smaller cells would have fewer members outside it, but need more searches.
const CELLS_MAX: u64 = 16;

/// The sizes are in metres.
#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    Circle {
        radius: f64,
    },
    /// Its width is measured at the latitude of each member.
    Box {
        width: f64,
        height: f64,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Area {
    pub(super) centre: Position,
    pub(super) shape: Shape,
}

impl Area {
    /// The metres from the centre to `position`, if that is within the area.
    pub(super) fn distance_of(self, position: Position) -> Option<f64> {
        let distance = || self.centre.metres_to(position);
        match self.shape {
            Shape::Circle { radius } => Some(distance()).filter(|distance| *distance <= radius),
            Shape::Box { width, height } => {
                let corner = Position { longitude: self.centre.longitude, ..position };
                (corner.metres_to(self.centre) <= height / 2.0 && position.metres_to(corner) <= width / 2.0)
                    .then(distance)
            }
        }
    }

    /// No position in the area is further from the centre than this.
    pub(super) fn reach(self) -> f64 {
        let reach = match self.shape {
            Shape::Circle { radius } => radius,
            Shape::Box { width, height } => width.midpoint(height),
        };
        reach.min(PI * EARTH_RADIUS_METRES)
    }

    /// Ascending, separate ranges that have the scores of all positions in the area that are at most `reach` from its centre.
    pub(super) fn cover(self, reach: f64) -> Vec<Range<u64>> {
        let (columns, rows) = self.bounds(reach);
        let coarse = |steps: &RangeInclusive<u32>, shift: u32| steps.start() >> shift..=steps.end() >> shift;
        let count = |steps: RangeInclusive<u32>| u64::from(steps.end() - steps.start()) + 1;
        let cells_at = |shift| {
            columns.iter().map(|steps| count(coarse(steps, shift))).sum::<u64>() * count(coarse(&rows, shift))
        };
        let shift = (0..u32::BITS)
            .find(|shift| cells_at(*shift) <= CELLS_MAX)
            .expect("the largest cell has all steps");
        let columns = columns.iter().flat_map(|steps| coarse(steps, shift));
        let mut cells: Vec<_> =
            columns.flat_map(|column| coarse(&rows, shift).map(move |row| interleave(column, row))).collect();
        cells.sort_unstable();
        let neighbours = cells.chunk_by(|cell, next| next - cell <= 1);
        neighbours.map(|cells| cells[0] << (2 * shift)..(cells[cells.len() - 1] + 1) << (2 * shift)).collect()
    }

    /// The steps of longitude and of latitude that enclose that part of the area. The former may continue beyond 180 degrees.
    fn bounds(self, reach: f64) -> (Vec<RangeInclusive<u32>>, RangeInclusive<u32>) {
        let Position { longitude, latitude } = self.centre;
        let [across, along] = match self.shape {
            Shape::Circle { radius } => [radius, radius],
            Shape::Box { width, height } => [width / 2.0, height / 2.0],
        }
        .map(|metres| metres.min(reach) / EARTH_RADIUS_METRES);
        let to_north = along.to_degrees();
        // By the haversine formula, a distance spans the most longitude at the latitude that is nearest to a pole.
        let narrowest = (latitude.abs() + to_north).min(LATITUDE.0).to_radians().cos();
        let to_east = 2.0 * ((across / 2.0).min(FRAC_PI_2).sin() / narrowest).min(1.0).asin().to_degrees();
        let columns = [longitude - 360.0, longitude, longitude + 360.0]
            .into_iter()
            .filter(|middle| middle.abs() - to_east <= LONGITUDE.0)
            .map(|middle| LONGITUDE.step_of(middle - to_east)..=LONGITUDE.step_of(middle + to_east));
        (columns.collect(), LATITUDE.step_of(latitude - to_north)..=LATITUDE.step_of(latitude + to_north))
    }
}
