use super::area::{Area, Shape};
use super::position::{LATITUDE, LONGITUDE};
use super::*;
use crate::{OwnedArgs, call};

/// The reply to `line`, with brackets around arrays.
fn run(key: &mut KeyState, line: &str) -> String {
    fn text(reply: Reply) -> String {
        match reply {
            Reply::Array(parts) => format!("[{}]", parts.into_iter().map(text).collect::<Vec<_>>().join(" ")),
            Reply::Bulk(bytes) | Reply::Double(bytes) => bytes.escape_ascii().to_string(),
            Reply::Integer(number) => number.to_string(),
            other => format!("{other:?}"),
        }
    }
    text(call(&line.split(' ').collect::<OwnedArgs>().args(), key))
}

fn empty_key() -> KeyState {
    KeyState { value_bytes_max: 1 << 20, ..KeyState::default() }
}

#[test]
fn scores_positions_and_distances_are_those_of_redis() {
    let mut key = empty_key();
    for (line, reply) in [
        ("GEOADD k 13.361389 38.115556 P 15.087269 37.502669 C 180 85.05112878 end", "3"),
        ("ZMSCORE k P C end", "[3479099956230698 3479447370796909 13510798882111488]"),
        ("GEOPOS k P end x", "[[13.361389338970184 38.1155563954963] [180 85.05112878] NullArray]"),
        ("GEOHASH k P C end x", "[sqc8b49rny0 sqdtr74hyu0 bp05b5048p0 Null]"),
        ("GEODIST k P C", "166274.1516"),
        ("GEORADIUS k 15 37 200 km WITHHASH WITHDIST COUNT 1", "[[C 56.4413 3479447370796909]]"),
        ("GEOSEARCH k FROMMEMBER P BYBOX 400 100 km", "[P]"),
        ("GEOSEARCH k FROMMEMBER P BYBOX 400 200 km DESC", "[C P]"),
        ("GEOSEARCH k FROMMEMBER P FROMMEMBER end FROMMEMBER C BYRADIUS 1 m", "[C]"),
        (
            "GEOSEARCH k FROMMEMBER P FROMMEMBER x FROMMEMBER C BYRADIUS 1 m",
            "Error(\"ERR could not decode requested zset member\")",
        ),
        ("GEORADIUS k 15 37 200 km STOREDIST k", "2"),
        ("ZRANGE k 0 -1", "[C P]"),
    ] {
        assert_eq!(run(&mut key, line), reply, "{line}");
    }
    assert!(run(&mut key, "GEORADIUS k 15 37 200 km STORE other").contains("UNSUPPORTED"));
}

#[test]
fn every_score_has_a_position() {
    for score in [f64::NEG_INFINITY, -1.0, 0.5, 2e16, 1e19, f64::INFINITY] {
        let Position { longitude, latitude } = Position::of_score(score);
        assert!(Position::new(longitude, latitude).is_some(), "{score}");
    }
}

#[test]
fn the_cover_of_an_area_has_every_position_in_it() {
    let (key, mut inside) = (KeyState::default(), 0);
    let share = || (key.random() >> 11) as f64 / (1_u64 << 52) as f64 - 1.0;
    for _ in 0..3_000 {
        // A third of the coordinates are at an end of their axis.
        let anywhere = |end: f64| (1.5 * end * share()).clamp(-end, end);
        let centre = Position { longitude: anywhere(LONGITUDE.0), latitude: anywhere(LATITUDE.0) };
        let (metres, other) = (10_f64.powf(4.0 + 4.0 * share()), 10_f64.powf(share()));
        let shape = if share() < 0.0 {
            Shape::Circle { radius: metres }
        } else {
            Shape::Box { width: metres, height: metres * other }
        };
        let (area, reach) =
            (Area { centre, shape }, if share() < 0.0 { f64::INFINITY } else { metres / 3.0 });
        let (cover, degrees) = (area.cover(reach), (metres / 111_000.0).min(180.0));
        assert!(cover.len() <= 16 && cover.is_sorted_by(|one, next| one.end < next.start), "{cover:?}");
        for _ in 0..30 {
            let longitude =
                centre.longitude + (degrees * share() / centre.latitude.to_radians().cos()) % 180.0;
            let longitude =
                if longitude.abs() > 180.0 { longitude - 360_f64.copysign(longitude) } else { longitude };
            let score = Position { longitude, latitude: centre.latitude + degrees * share() }.score();
            if area.distance_of(Position::of_score(score)).is_some_and(|distance| distance <= reach) {
                assert!(
                    cover.iter().any(|scores| scores.contains(&(score as u64))),
                    "{area:?} {reach} {score}"
                );
                inside += 1;
            }
        }
    }
    assert!(inside > 15_000, "{inside}");
}
