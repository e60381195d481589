//! Crashes at named points of the code.

use quorate_types::failpoints::{Kind, Point};
use serde::{Deserialize, Deserializer, Serializer, de};

use super::{Fault, Plan, Restart};
use crate::cluster::Moment;
use crate::random::{Stream, pick};

/// Adds crashes at a few of `all` points.
pub(super) fn crashes(draw: &mut Stream, plan: &mut Plan, all: &[Point]) {
    let points: Vec<Point> = (0..=draw.below(6)).map(|_| pick(draw, all)).collect();
    let between = pick(draw, &[300, 900, 2_500]);
    let mut at_ms = draw.below(between);
    while at_ms < plan.run_ms {
        let most = pick(draw, &[1, 4, 40]);
        let (after_ms, shards) = (50 + draw.below(2_500), 1 + draw.below(2) as usize);
        let back = Restart { after_ms, shards, ..Restart::default() };
        let fault = Fault::CrashAt {
            node: plan.random_node(draw),
            point: pick(draw, &points),
            nth: 1 + draw.below(most),
            moment: pick(draw, &[Moment::There, Moment::Frames, Moment::Turn]),
            back,
        };
        plan.add_fault(at_ms, fault);
        at_ms += 1 + draw.below(2 * between);
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "as serde calls it")]
pub(super) fn serialize_point<S: Serializer>(point: &Point, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(point.name())
}

pub(super) fn deserialize_point<'de, D: Deserializer<'de>>(from: D) -> Result<Point, D::Error> {
    let name = String::deserialize(from)?;
    let point = Point::find(&name).filter(|point| point.kind() == Kind::Crash);
    point.ok_or_else(|| de::Error::custom(format!("there is no crash point {name:?}")))
}
