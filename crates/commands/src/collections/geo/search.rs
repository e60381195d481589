//! `GEOSEARCH` and its relatives.
//!
//! A search reads the members in the few cells that [cover](Area::cover) its area. In a large collection, one for the nearest
//! members begins with a small part of the area, so that its cost does not depend on a generous radius.

use quorate_types::collection::Kind::SortedSet;
use quorate_types::collection::{Element, parse_score};
use quorate_wire::{Reply, Writes};

use super::area::{Area, Shape};
use super::position::Position;
use super::{NUMBER_BYTES, coordinates_reply, distance_reply, position_at, unit_at};
use crate::args::{Args, SYNTAX_ERROR};
use crate::chunks::Chunks;
use crate::collections::{
    Encoded, End, Outcome, REPLY_TOO_LARGE, at_least, check_reply_of, encode_result, member, reply_len_max,
    store,
};
use crate::err;
use crate::error::Error;
use crate::members::Members;
use crate::spec::Movable;
use crate::state::KeyState;
use crate::statement::{Parsed, Part, Statement};
use crate::tree::Purpose;

/// A search for the nearest members looks this many metres far at first, and then further by this factor until it has enough.
const FIRST_REACH: f64 = 100.0;
const REACH_GROWTH: f64 = 4.0;
const NO_MEMBER: &str = "could not decode requested zset member";

/// Where a command has the centre of its area.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Centre {
    Coordinates,
    Member,
    InOptions,
}

/// The syntax of one of the commands.
#[derive(Clone, Copy, Debug)]
pub(super) struct Form {
    centre: Centre,
    may_store: bool,
}

pub(super) const RADIUS: Form = Form { centre: Centre::Coordinates, may_store: true };
pub(super) const BY_MEMBER: Form = Form { centre: Centre::Member, may_store: true };
pub(super) const SEARCH: Form = Form { centre: Centre::InOptions, may_store: true };

impl Form {
    pub(super) const fn read_only(self) -> Form {
        Form { may_store: false, ..self }
    }

    /// The positions of the key that is searched and of the first option.
    fn source_and_options(self) -> (usize, usize) {
        match self.centre {
            Centre::Coordinates => (1, 6),
            Centre::Member => (1, 5),
            Centre::InOptions if self.may_store => (2, 3),
            Centre::InOptions => (1, 2),
        }
    }

    /// The position of the key that gets the result, if there is one.
    fn destination(self, args: &Args<'_>) -> Option<usize> {
        match self.centre {
            _ if !self.may_store => None,
            Centre::InOptions => Some(1),
            _ => Movable::Store(self.source_and_options().1).positions(args)?.next(),
        }
    }
}

/// The other arguments are checked when it runs, because Redis reports a wrong type and a missing member before them.
pub(super) fn parse(args: &Args<'_>, form: Form) -> Parsed {
    let (source, owned) = (args.bytes(form.source_and_options().0), args.owned());
    let Some(destination) = form.destination(args).map(|at| args.bytes(at)) else {
        return Ok(Statement::read(Part::Value, move |key| {
            Query::parse(&owned.args(), form, key)?.reply(key)
        }));
    };
    let result = move |key: &KeyState| Query::parse(&owned.args(), form, key)?.to_store(key);
    if destination == source {
        return Ok(Statement::write(move |key| store(key, result(key)?)));
    }
    Ok(Statement::across("Storing a search of positions in another key", Writes::Usually, move |database| {
        let result = result(database.keys([&destination[..], &source].into_iter())?[1])?;
        store(database.key(&destination)?, result)
    }))
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option of the command")]
struct Query {
    /// It is also `None` if it is a member of a key that does not exist.
    centre: Option<Position>,
    /// The shape, and the metres in the unit of its sizes.
    shape: Option<(Shape, f64)>,
    /// The end of the distances at which the result begins.
    order: Option<End>,
    count: Option<usize>,
    takes_any: bool,
    with_distance: bool,
    with_hash: bool,
    with_coordinates: bool,
    stores_distance: bool,
}

/// A member in the area, and its metres from the centre.
type Found<'a> = (Element<'a>, f64);

impl Query {
    fn parse(args: &Args<'_>, form: Form, key: &KeyState) -> Result<Query, Error> {
        let (set, mut query) = (key.collection(SortedSet)?, Query::default());
        match form.centre {
            Centre::Coordinates => {
                (query.centre, query.shape) = (Some(position_at(args, 2)?), Some(circle_at(args, 4)?));
            }
            Centre::Member if !set.is_empty() => {
                (query.centre, query.shape) = (member_at(args, 2, set)?, Some(circle_at(args, 3)?));
            }
            Centre::Member | Centre::InOptions => {}
        }
        let [centre_option, shape_option] = query.parse_options(args, form, key)?;
        let is_search = form.centre == Centre::InOptions;
        if (query.with_distance || query.with_hash || query.with_coordinates)
            && form.destination(args).is_some()
        {
            let what = if is_search { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            return Err(err!("{what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"));
        }
        for (option, choice) in
            [(centre_option, "FROMMEMBER or FROMLONLAT"), (shape_option, "BYRADIUS and BYBOX")]
        {
            if is_search && option.is_none() {
                return Err(err!("exactly one of {choice} can be specified for {}", args.text(0)));
            }
        }
        match query.count {
            None if query.takes_any => return Err("the ANY argument requires COUNT argument".into()),
            Some(_) if !query.takes_any => query.order = query.order.or(Some(End::Front)),
            _ => {}
        }
        Ok(query)
    }

    /// Returns the options that have given the centre and the shape. Each may be repeated, but not be followed by its alternative.
    fn parse_options(
        &mut self,
        args: &Args<'_>,
        form: Form,
        key: &KeyState,
    ) -> Result<[Option<&'static str>; 2], Error> {
        let common = [
            ("ASC", 0),
            ("DESC", 0),
            ("COUNT", 1),
            ("ANY", 0),
            ("WITHDIST", 0),
            ("WITHHASH", 0),
            ("WITHCOORD", 0),
        ];
        let of_search =
            [("FROMMEMBER", 1), ("FROMLONLAT", 2), ("BYRADIUS", 2), ("BYBOX", 3), ("STOREDIST", 0)];
        let own: &[_] = match (form.centre, form.may_store) {
            (Centre::InOptions, true) => &of_search,
            (Centre::InOptions, false) => &of_search[..4],
            (_, true) => &[("STORE", 1), ("STOREDIST", 1)],
            (_, false) => &[],
        };
        let (mut at, mut centre, mut shape) = (form.source_and_options().1, None, None);
        let (set, mut further_members) = (key.collection(SortedSet)?, Vec::new());
        while at < args.len() {
            let is_next = |(word, operands): &&(&str, usize)| args.is(at, word) && at + operands < args.len();
            let &(word, operands) = common.iter().chain(own).find(is_next).ok_or(SYNTAX_ERROR)?;
            match word {
                "ASC" => self.order = Some(End::Front),
                "DESC" => self.order = Some(End::Back),
                "COUNT" => {
                    args.number(at + 1)?;
                    self.count = Some(at_least(1, args, at + 1).ok_or("COUNT must be > 0")?);
                }
                "ANY" => self.takes_any = true,
                "WITHDIST" => self.with_distance = true,
                "WITHHASH" => self.with_hash = true,
                "WITHCOORD" => self.with_coordinates = true,
                "STORE" | "STOREDIST" => self.stores_distance = word == "STOREDIST",
                "FROMMEMBER" if centre == Some(word) => further_members.push(args.at(at + 1)),
                "FROMMEMBER" if *centre.get_or_insert(word) == word => {
                    self.centre = member_at(args, at + 1, set)?;
                }
                "FROMLONLAT" if *centre.get_or_insert(word) == word => {
                    self.centre = Some(position_at(args, at + 1)?);
                }
                "BYRADIUS" if *shape.get_or_insert(word) == word => {
                    self.shape = Some(circle_at(args, at + 1)?);
                }
                "BYBOX" if *shape.get_or_insert(word) == word => self.shape = Some(box_at(args, at + 1)?),
                _ => return Err(SYNTAX_ERROR.into()),
            }
            at += 1 + operands;
        }
        if !further_members.is_empty() && !set.is_empty() {
            self.centre = last_position(key, set, &further_members)?;
        }
        Ok([centre, shape])
    }

    fn reply(&self, key: &KeyState) -> Outcome {
        let found = self.find(key)?;
        let numbers = usize::from(self.with_distance)
            + usize::from(self.with_hash)
            + 2 * usize::from(self.with_coordinates);
        check_reply_of(key, found.iter().map(|(element, _)| element.member.len() + numbers * NUMBER_BYTES))?;
        let reply = |(element, metres): Found<'_>| {
            if numbers == 0 {
                return member(element);
            }
            let mut parts = vec![member(element)];
            parts.extend(self.with_distance.then(|| distance_reply(self.in_unit(metres))));
            parts.extend(self.with_hash.then_some(Reply::Integer(element.score as i64)));
            parts.extend(self.with_coordinates.then(|| coordinates_reply(element)));
            Reply::Array(parts)
        };
        Ok(Reply::Array(found.into_iter().map(reply).collect()))
    }

    fn to_store<'a>(&self, key: &'a KeyState) -> Result<Encoded, Error> {
        let stored = |(element, metres): Found<'a>| {
            if self.stores_distance { Element::scored(element.member, self.in_unit(metres)) } else { element }
        };
        let mut elements: Vec<_> = self.find(key)?.into_iter().map(stored).collect();
        elements.sort_unstable_by(Element::order);
        Ok(encode_result(SortedSet, elements, key.result_bytes_max()))
    }

    fn in_unit(&self, metres: f64) -> f64 {
        self.shape.map_or(metres, |(_, unit)| metres / unit)
    }

    /// The result. Without an order, and among equal distances, it is in the order of the sorted set.
    fn find<'a>(&self, key: &'a KeyState) -> Result<Vec<Found<'a>>, Error> {
        let (Some(centre), Some((shape, _))) = (self.centre, self.shape) else { return Ok(Vec::new()) };
        let (area, set) = (Area { centre, shape }, key.collection(SortedSet)?);
        let nearest = self.count.filter(|_| self.order == Some(End::Front) && !self.takes_any);
        if let (Some(count), Chunks::Large(large)) = (nearest, set) {
            let reaches = std::iter::successors(Some(FIRST_REACH), |reach| Some(reach * REACH_GROWTH));
            for reach in reaches.take_while(|reach| reach * REACH_GROWTH < area.reach()) {
                let found = self.select(members_in(set, area, reach), key)?;
                // The cover is complete only within `reach`. If a page was missing, the run is repeated, and may end here.
                let is_enough = found.get(count - 1).is_some_and(|(_, metres)| *metres <= reach);
                if is_enough || large.elements.run.progress().failure().is_some() {
                    return Ok(found);
                }
            }
        }
        self.select(members_in(set, area, f64::INFINITY), key)
    }

    /// Applies the order and the count. It keeps no more than twice that count in memory.
    fn select<'a>(
        &self,
        members: impl Iterator<Item = Found<'a>>,
        key: &KeyState,
    ) -> Result<Vec<Found<'a>>, Error> {
        let (count, len_max, mut found) = (self.count.unwrap_or(usize::MAX), reply_len_max(key), Vec::new());
        let keep_best = |found: &mut Vec<Found<'a>>| {
            match self.order {
                Some(End::Front) => found.sort_by(|(_, one), (_, other)| one.total_cmp(other)),
                Some(End::Back) => found.sort_by(|(_, one), (_, other)| other.total_cmp(one)),
                None => {}
            }
            found.truncate(count);
        };
        for member in members.take(if self.takes_any { count } else { usize::MAX }) {
            found.push(member);
            if found.len().min(count) > len_max {
                return Err(REPLY_TOO_LARGE);
            }
            if found.len() / 2 >= count {
                keep_best(&mut found);
            }
        }
        keep_best(&mut found);
        Ok(found)
    }
}

/// The members of `set` in `area` that are at most `reach` from its centre, and possibly others in it.
fn members_in(set: &Chunks, area: Area, reach: f64) -> impl Iterator<Item = Found<'_>> {
    let cover = area.cover(reach);
    // Each search in a flat collection is a pass over it, so it gets only one.
    let hull = cover[0].start..cover[cover.len() - 1].end;
    let searched = if let Chunks::Large(_) = set { cover.clone() } else { Vec::from([hull]) };
    let is_below = |score: u64| move |element: Element<'_>| (element.score as u64) < score;
    searched
        .into_iter()
        .flat_map(move |scores| {
            set.slice_for(set.between(is_below(scores.start), is_below(scores.end)), Purpose::Search)
        })
        .filter(move |element| cover.iter().any(|scores| scores.contains(&(element.score as u64))))
        .filter_map(move |element| Some((element, area.distance_of(Position::of_score(element.score))?)))
}

/// The position of the member at argument `at`, or `None` if the key does not exist.
fn member_at(args: &Args<'_>, at: usize, set: &Chunks) -> Result<Option<Position>, &'static str> {
    let found = set.find(args.at(at)).map(|found| Position::of_score(found.score));
    if found.is_some() || set.is_empty() { Ok(found) } else { Err(NO_MEMBER) }
}

/// The position of the last of `names`, which must all be members. Looking each up by itself could take a pass over `set` for each.
fn last_position(key: &KeyState, set: &Chunks, names: &[&[u8]]) -> Result<Option<Position>, &'static str> {
    let found = Members::found(key, set, names.iter().copied());
    let last = names.iter().try_fold(None, |_, name| found.get(name).map(Some).ok_or(NO_MEMBER))?;
    Ok(last.map(|last| Position::of_score(last.score)))
}

/// The radius at argument `at`, and the unit after it.
fn circle_at(args: &Args<'_>, at: usize) -> Result<(Shape, f64), &'static str> {
    let radius = parse_score(args.at(at)).ok_or("need numeric radius")?;
    if radius < 0.0 {
        return Err("radius cannot be negative");
    }
    unit_at(args, at + 1).map(|unit| (Shape::Circle { radius: radius * unit }, unit))
}

/// The width at argument `at`, and the height and the unit after it.
fn box_at(args: &Args<'_>, at: usize) -> Result<(Shape, f64), &'static str> {
    let width = parse_score(args.at(at)).ok_or("need numeric width")?;
    let height = parse_score(args.at(at + 1)).ok_or("need numeric height")?;
    if width < 0.0 || height < 0.0 {
        return Err("height or width cannot be negative");
    }
    unit_at(args, at + 2).map(|unit| (Shape::Box { width: width * unit, height: height * unit }, unit))
}
