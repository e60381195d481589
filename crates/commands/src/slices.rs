//! `KV.SLICE`, with which HTTP and `kvctl` read a range of a collection or a stream without knowing its type.
//!
//! ```text
//! KV.SLICE key offset limit is-reversed from to  ->  type, length, encoded elements
//! ```
//!
//! It is in no table, so Redis clients and scripts can't send it.

use bytes::Bytes;
use quorate_interchange::json::JsonCollection;
use quorate_interchange::stream;
use quorate_types::collection::{Builder, Element, Kind, type_name};
use quorate_wire::{Instruction, Reply};

use crate::args::{Args, OwnedArgs, instruction, wrong_arity};
use crate::database::Database;
use crate::err;
use crate::error::{Code, Error};
use crate::table::command_of;

/// Which elements to read.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// How many elements to skip. Not for streams, and not together with the bounds.
    pub offset: u32,
    /// The most elements.
    pub limit: u32,
    /// The lowest field of a hash or id of a stream; empty if there is no bound.
    pub from: Vec<u8>,
    /// The highest one.
    pub to: Vec<u8>,
    /// Whether the highest field or id comes first.
    pub is_reversed: bool,
}

impl Selection {
    /// The limit of a request that names none.
    pub const LIMIT_DEFAULT: u32 = 100;
    /// The highest limit.
    pub const LIMIT_MAX: u32 = 10_000;

    /// The command that reads these elements of `key`.
    pub fn command(&self, key: &[u8]) -> Instruction {
        let [offset, limit, is_reversed] =
            [self.offset, self.limit, self.is_reversed.into()].map(|number| number.to_string().into_bytes());
        instruction([b"KV.SLICE", key, &offset, &limit, &is_reversed, &self.from, &self.to])
    }
}

/// Some elements of a collection or a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slice {
    /// The kind of the collection, or `None` for a stream.
    pub kind: Option<Kind>,
    /// The number of all its elements.
    pub length: u64,
    /// The selected elements as an encoded collection, or as [rows](stream). It is empty if there are none.
    pub elements: Bytes,
}

impl Slice {
    /// The slice in the reply to [`Selection::command`]; `None` if the key does not exist.
    pub fn of(reply: &Reply) -> Option<Slice> {
        let Reply::Array(parts) = reply else { return None };
        let [Reply::Status(name), Reply::Integer(length), Reply::Bulk(elements)] = &parts[..] else {
            return None;
        };
        Some(Slice {
            kind: Kind::from_name(name),
            length: length.cast_unsigned(),
            elements: elements.clone(),
        })
    }

    /// Its JSON form.
    pub fn json(&self) -> JsonCollection<'_> {
        JsonCollection::of_range(self.kind, Some(self.length), &self.elements)
    }
}

impl Database {
    pub(crate) fn slice(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        if args.len() != 7 {
            return Err(wrong_arity("kv.slice"));
        }
        let (name, offset, limit) =
            (args.at(1), args.number(2)?.max(0) as usize, args.number(3)?.max(0) as usize);
        let has_bounds = args.is(4, "1") || !args.at(5).is_empty() || !args.at(6).is_empty();
        let key = self.key(name)?;
        let Some(type_name) = key.value.as_deref().map(type_name) else { return Ok(Reply::Null) };
        let (length, elements) = match Kind::from_name(type_name) {
            Some(kind) if !has_bounds => {
                let (all, mut part) = (key.collection(kind)?, Builder::with_capacity(kind, 0));
                part.extend(all.slice(offset.min(all.len())..offset.saturating_add(limit).min(all.len())));
                (Reply::count(all.len()), part.finish().unwrap_or_default())
            }
            Some(Kind::Hash) if offset == 0 => (self.call_words(&[b"HLEN", name])?, self.fields(args)?),
            None if type_name == "stream" && offset == 0 => {
                (self.call_words(&[b"XLEN", name])?, self.entries(args)?)
            }
            None if type_name != "stream" => {
                return Err(Error::fixed(Code::WrongType, "the value is a string, which has no elements"));
            }
            _ => {
                let rule = "from, to and reverse are only for a hash or a stream, and offset is not for a stream or together with those";
                return Err(err!("the value is a {type_name}; {rule}"));
            }
        };
        Ok(Reply::Array(vec![Reply::Status(type_name.into()), length, Reply::Bulk(elements)]))
    }

    fn fields(&mut self, args: &Args<'_>) -> Result<Bytes, Error> {
        let [first, last] = bounds(args, b"[");
        let mut words = vec![b"KV.RANGE", args.at(1), &first, &last, b"LIMIT", args.at(3)];
        words.extend(args.is(4, "1").then_some(&b"REV"[..]));
        let (reply, mut hash) = (self.call_words(&words)?, Builder::with_capacity(Kind::Hash, 0));
        hash.extend(strings(&reply).chunks_exact(2).map(|pair| Element::field(pair[0], pair[1])));
        Ok(hash.finish().unwrap_or_default())
    }

    fn entries(&mut self, args: &Args<'_>) -> Result<Bytes, Error> {
        let ([first, last], verb) = (bounds(args, b""), if args.is(4, "1") { "XREVRANGE" } else { "XRANGE" });
        let reply = self.call_words(&[verb.as_bytes(), args.at(1), &first, &last, b"COUNT", args.at(3)])?;
        let entries = if let Reply::Array(entries) = &reply { &entries[..] } else { &[] };
        Ok(stream::encode(entries.iter().map(|entry| stream::encode(strings(entry)))))
    }

    fn call_words(&mut self, words: &[&[u8]]) -> Result<Reply, Error> {
        let words: OwnedArgs = words.iter().collect();
        self.call(command_of(&words.args())?, &words.args())
    }
}

/// The bounds in the order of reading, as Redis commands take them. One that is given follows `inclusive`.
fn bounds(args: &Args<'_>, inclusive: &[u8]) -> [Vec<u8>; 2] {
    let [from, to] = [(args.at(5), b"-"), (args.at(6), b"+")]
        .map(|(bound, open)| if bound.is_empty() { open.to_vec() } else { [inclusive, bound].concat() });
    if args.is(4, "1") { [to, from] } else { [from, to] }
}

/// All strings in `reply`, in order.
fn strings(reply: &Reply) -> Vec<&[u8]> {
    match reply {
        Reply::Bulk(bytes) => vec![bytes],
        Reply::Array(replies) => replies.iter().flat_map(strings).collect(),
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            pairs.iter().flat_map(|(name, value)| [name, value]).flat_map(strings).collect()
        }
        _ => Vec::new(),
    }
}
