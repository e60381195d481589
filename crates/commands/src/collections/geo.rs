//! Commands on positions. They use a sorted set whose scores are [geohashes](position), as in Redis.

mod area;
mod position;
mod search;

use quorate_types::collection::Kind::SortedSet;
use quorate_types::collection::{Element, parse_score, score_text};
use quorate_wire::Reply;

use self::position::Position;
use super::sorted_sets::{AddOptions, add_elements};
use super::{Outcome, REPLY_ELEMENT_BYTES, check_reply_of, read, reply_for_each, write};
use crate::args::{Args, SYNTAX_ERROR};
use crate::err;
use crate::error::Error;
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::Parse;

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "geoadd" -5 Write READ_WRITE ONE Geo "3.2.0" |args, _| write(args, add); event Named('z', "zadd"), import EDITS;
        "GEOADD key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]"
        "Adds members with their positions to a sorted set or moves them, and returns how many are new.";
    "geodist" -4 Read READ ONE Geo "3.2.0" |args, _| read(args, distance);
        "GEODIST key member member [M | KM | FT | MI]"
        "Returns the distance between two members.";
    "geohash" -2 Read READ ONE Geo "3.2.0" |args, _| read(args, geohashes);
        "GEOHASH key [member ...]"
        "Returns the positions of members as standard geohashes.";
    "geopos" -2 Read READ ONE Geo "3.2.0" |args, _| read(args, positions);
        "GEOPOS key [member ...]"
        "Returns the longitudes and latitudes of members.";
    "georadius" -6 Write READ_WRITE ONE_AND_STORE_AFTER_POSITION Geo "3.2.0" |args, _| search::parse(args, search::RADIUS); event Named('z', "georadiusstore"), import REPLACES;
        "GEORADIUS key longitude latitude radius M|KM|FT|MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] [STORE key | STOREDIST key]"
        "GEOSEARCH or GEOSEARCHSTORE with FROMLONLAT and BYRADIUS.";
    "georadius_ro" -6 Read READ ONE Geo "3.2.10" |args, _| search::parse(args, search::RADIUS.read_only());
        "GEORADIUS_RO key longitude latitude radius M|KM|FT|MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]"
        "GEOSEARCH with FROMLONLAT and BYRADIUS.";
    "georadiusbymember" -5 Write READ_WRITE ONE_AND_STORE_AFTER_MEMBER Geo "3.2.0" |args, _| search::parse(args, search::BY_MEMBER); event Named('z', "georadiusstore"), import REPLACES;
        "GEORADIUSBYMEMBER key member radius M|KM|FT|MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] [STORE key | STOREDIST key]"
        "GEOSEARCH or GEOSEARCHSTORE with FROMMEMBER and BYRADIUS.";
    "georadiusbymember_ro" -5 Read READ ONE Geo "3.2.10" |args, _| search::parse(args, search::BY_MEMBER.read_only());
        "GEORADIUSBYMEMBER_RO key member radius M|KM|FT|MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]"
        "GEOSEARCH with FROMMEMBER and BYRADIUS.";
    "geosearch" -7 Read READ ONE Geo "6.2.0" |args, _| search::parse(args, search::SEARCH.read_only());
        "GEOSEARCH key FROMMEMBER member | FROMLONLAT longitude latitude BYRADIUS radius unit | BYBOX width height unit [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]"
        "Returns the members within a circle or a box. With COUNT, these are the nearest, unless ANY or DESC is given.";
    "geosearchstore" -8 Write READ_WRITE TWO Geo "6.2.0" |args, _| search::parse(args, search::SEARCH); event Named('z', "geosearchstore"), import REPLACES;
        "GEOSEARCHSTORE destination source FROMMEMBER member | FROMLONLAT longitude latitude BYRADIUS radius unit | BYBOX width height unit [ASC | DESC] [COUNT count [ANY]] [STOREDIST]"
        "Stores the result of GEOSEARCH, and returns its size.";
};

/// What a number adds to the size of a reply at most.
const NUMBER_BYTES: usize = REPLY_ELEMENT_BYTES + 24;

/// The longitude at argument `at`, and the latitude after it.
fn position_at(args: &Args<'_>, at: usize) -> Result<Position, Error> {
    let coordinate = |at| parse_score(args.at(at)).ok_or("value is not a valid float");
    let (longitude, latitude) = (coordinate(at)?, coordinate(at + 1)?);
    Position::new(longitude, latitude)
        .ok_or_else(|| err!("invalid longitude,latitude pair {longitude:.6},{latitude:.6}"))
}

/// The metres in the unit that argument `at` names.
fn unit_at(args: &Args<'_>, at: usize) -> Result<f64, &'static str> {
    let units = [("M", 1.0), ("KM", 1_000.0), ("FT", 0.3048), ("MI", 1_609.34)];
    let found = units.into_iter().find_map(|(word, metres)| args.is(at, word).then_some(metres));
    found.ok_or("unsupported unit provided. please use M, KM, FT, MI")
}

fn coordinates_reply(element: Element<'_>) -> Reply {
    let Position { longitude, latitude } = Position::of_score(element.score);
    Reply::Array([longitude, latitude].map(|degrees| Reply::Double(score_text(degrees).into())).into())
}

fn distance_reply(distance: f64) -> Reply {
    Reply::Bulk(format!("{distance:.4}").into())
}

fn add(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    const WORDS: [&str; 3] = ["NX", "XX", "CH"];
    let first =
        (2..args.len()).find(|at| !WORDS.iter().any(|word| args.is(*at, word))).ok_or(SYNTAX_ERROR)?;
    let [only_new, only_existing, counts_changed] = WORDS.map(|word| (2..first).any(|at| args.is(at, word)));
    if !(args.len() - first).is_multiple_of(3) || only_new && only_existing {
        return Err(SYNTAX_ERROR.into());
    }
    let element = |at| Ok(Element::scored(args.at(at + 2), position_at(args, at)?.score()));
    let given = (first..args.len()).step_by(3).map(element).collect::<Result<Vec<_>, Error>>()?;
    add_elements(key, &given, AddOptions { only_new, only_existing, counts_changed, ..AddOptions::default() })
}

fn distance(args: &Args<'_>, key: &KeyState) -> Outcome {
    let unit = match args.len() {
        4 => 1.0,
        5 => unit_at(args, 4)?,
        _ => return Err(SYNTAX_ERROR.into()),
    };
    let set = key.collection(SortedSet)?;
    let [from, to] = [2, 3].map(|at| set.find(args.at(at)).map(|found| Position::of_score(found.score)));
    Ok(from.zip(to).map_or(Reply::Null, |(from, to)| distance_reply(from.metres_to(to) / unit)))
}

fn geohashes(args: &Args<'_>, key: &KeyState) -> Outcome {
    reply_for_each(args, key, SortedSet, |found| {
        found.map_or(Reply::Null, |found| Reply::Bulk(Position::of_score(found.score).geohash().into()))
    })
}

fn positions(args: &Args<'_>, key: &KeyState) -> Outcome {
    check_reply_of(key, std::iter::repeat_n(2 * NUMBER_BYTES, args.len() - 2))?;
    reply_for_each(args, key, SortedSet, |found| found.map_or(Reply::NullArray, coordinates_reply))
}

#[cfg(test)]
mod tests;
