//! Encodes a reply as a flat list, in which the elements of a container follow its length. Decoding can then limit the depth.
//!
//! A big number or a verbatim string is one pair of a status and a string, which no other reply is. Journals store replies, and
//! every release can decode this form.

use std::borrow::Cow;

use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Reply;

/// Well above the nesting that a script may return.
const DEPTH_MAX: usize = 256;
const BIG_NUMBER: &str = "big_number";
const VERBATIM: &str = "verbatim_string";

#[derive(Serialize, Deserialize)]
enum Part<'a> {
    Null,
    NullArray,
    Boolean(bool),
    Double(Bytes),
    Status(Cow<'a, str>),
    Error(Cow<'a, str>),
    Integer(i64),
    Bulk(Bytes),
    Array(usize),
    Set(usize),
    Map(usize),
    Pairs(usize),
}

fn first_part(reply: &Reply) -> Part<'_> {
    match reply {
        Reply::Null => Part::Null,
        Reply::NullArray => Part::NullArray,
        Reply::Boolean(value) => Part::Boolean(*value),
        Reply::Double(text) => Part::Double(text.clone()),
        Reply::Status(text) => Part::Status(Cow::Borrowed(text)),
        Reply::Error(text) => Part::Error(Cow::Borrowed(text)),
        Reply::Integer(number) => Part::Integer(*number),
        Reply::Bulk(bytes) => Part::Bulk(bytes.clone()),
        Reply::Array(elements) => Part::Array(elements.len()),
        Reply::Set(elements) => Part::Set(elements.len()),
        Reply::Map(pairs) => Part::Map(pairs.len()),
        Reply::Pairs(pairs) => Part::Pairs(pairs.len()),
        Reply::BigNumber(_) | Reply::Verbatim(_) => Part::Pairs(1),
    }
}

fn flatten<'a>(reply: &'a Reply, parts: &mut Vec<Part<'a>>) {
    parts.push(first_part(reply));
    match reply {
        Reply::Array(elements) | Reply::Set(elements) => elements.iter().for_each(|one| flatten(one, parts)),
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            pairs.iter().flat_map(|(name, value)| [name, value]).for_each(|one| flatten(one, parts));
        }
        Reply::BigNumber(digits) => {
            parts.extend([Part::Status(BIG_NUMBER.into()), Part::Bulk(digits.clone())]);
        }
        Reply::Verbatim(text) => parts.extend([Part::Status(VERBATIM.into()), Part::Bulk(text.clone())]),
        _ => {}
    }
}

/// The next reply in `parts`, unless it is incomplete or nested deeper than `depth_left`.
fn rebuild<'a>(parts: &mut impl Iterator<Item = Part<'a>>, depth_left: usize) -> Option<Reply> {
    let part = parts.next()?;
    let mut next = || rebuild(parts, depth_left.checked_sub(1)?);
    Some(match part {
        Part::Null => Reply::Null,
        Part::NullArray => Reply::NullArray,
        Part::Boolean(value) => Reply::Boolean(value),
        Part::Double(text) => Reply::Double(text),
        Part::Status(text) => Reply::Status(text.into_owned().into()),
        Part::Error(text) => Reply::Error(text.into_owned()),
        Part::Integer(number) => Reply::Integer(number),
        Part::Bulk(bytes) => Reply::Bulk(bytes),
        Part::Array(length) => Reply::Array((0..length).map(|_| next()).collect::<Option<_>>()?),
        Part::Set(length) => Reply::Set((0..length).map(|_| next()).collect::<Option<_>>()?),
        Part::Map(length) => Reply::Map((0..length).map(|_| next().zip(next())).collect::<Option<_>>()?),
        Part::Pairs(length) => of_pairs((0..length).map(|_| next().zip(next())).collect::<Option<_>>()?),
    })
}

fn of_pairs(pairs: Vec<(Reply, Reply)>) -> Reply {
    match &pairs[..] {
        [(Reply::Status(kind), Reply::Bulk(digits))] if kind == BIG_NUMBER => {
            Reply::BigNumber(digits.clone())
        }
        [(Reply::Status(kind), Reply::Bulk(text))] if kind == VERBATIM => Reply::Verbatim(text.clone()),
        _ => Reply::Pairs(pairs),
    }
}

impl Serialize for Reply {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let first = first_part(self);
        if !matches!(first, Part::Array(_) | Part::Set(_) | Part::Map(_) | Part::Pairs(_)) {
            return [first][..].serialize(serializer);
        }
        let mut parts = Vec::new();
        flatten(self, &mut parts);
        parts.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Reply {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Reply, D::Error> {
        let mut parts = Vec::<Part<'_>>::deserialize(deserializer)?.into_iter();
        let reply = rebuild(&mut parts, DEPTH_MAX).filter(|_| parts.len() == 0);
        reply.ok_or_else(|| D::Error::custom("not exactly one reply, or one that is nested too deeply"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(parts: &[Part<'_>]) -> Option<Reply> {
        postcard::from_bytes(&postcard::to_allocvec(parts).unwrap()).ok()
    }

    #[test]
    fn a_big_number_and_a_verbatim_string_are_encoded_as_pairs() {
        for (kind, reply) in [
            ("big_number", Reply::BigNumber("1234".into())),
            ("verbatim_string", Reply::Verbatim("1234".into())),
        ] {
            let parts = [Part::Pairs(1), Part::Status(kind.into()), Part::Bulk("1234".into())];
            assert_eq!(postcard::to_allocvec(&reply), postcard::to_allocvec(&parts[..]));
            assert_eq!(decoded(&parts), Some(reply));
        }
    }

    #[test]
    fn only_one_complete_reply_of_limited_depth_is_decoded() {
        let nested = |depth| (0..depth).map(|_| Part::Array(1)).chain([Part::Null]).collect::<Vec<_>>();
        assert!(decoded(&nested(DEPTH_MAX)).is_some());
        assert_eq!(decoded(&nested(1_000_000)), None);
        assert_eq!(decoded(&[Part::Map(usize::MAX), Part::Null]), None);
        assert_eq!(decoded(&[Part::Null, Part::Null]), None);
    }
}
