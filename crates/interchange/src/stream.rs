//! A stream as a sequence of *rows*, each of which is a list of words. They come in this order:
//!
//! | row | meaning |
//! |---|---|
//! | `ID field value ...` | an entry |
//! | `state LAST-ID ENTRIES-ADDED MAX-DELETED-ID` | the counters of the stream; it always has this row |
//! | `group NAME LAST-DELIVERED-ID ENTRIES-READ` | a consumer group; -1 means that the count is unknown |
//! | `consumer GROUP NAME` | a consumer |
//! | `pending GROUP CONSUMER ID DELIVERED-AT-MS DELIVERIES` | an entry that was delivered and not acknowledged |
//!
//! In memory a row is encoded as a list, and several rows as a list of those.

use bytes::Bytes;
use quorate_types::collection::{Builder, Collection, Element, Kind};

/// Encodes the `words` of one row, or encoded rows.
pub fn encode(words: impl IntoIterator<Item: AsRef<[u8]>>) -> Bytes {
    let mut list = Builder::with_capacity(Kind::List, 0);
    words.into_iter().for_each(|word| list.push(Element::new(word.as_ref())));
    list.finish().unwrap_or_default()
}

/// The reverse of [`encode`].
pub fn decode(encoded: &[u8]) -> Vec<&[u8]> {
    let list = Collection::parse(encoded).ok().flatten();
    list.iter().flat_map(Collection::iter).map(|word| word.member).collect()
}

/// A row whose numbers are parsed. An id has its time in the upper half, and its sequence number in the lower.
#[derive(Debug)]
#[expect(missing_docs, reason = "the table of the module describes each row")]
pub enum Row<'a> {
    Entry { id: u128, words: Vec<&'a [u8]> },
    State { last: u128, added: u64, deleted: u128 },
    Group { name: &'a [u8], last: u128, read: Option<u64> },
    Consumer { group: &'a [u8], name: &'a [u8] },
    Pending { group: &'a [u8], consumer: &'a [u8], id: u128, at_ms: u64, count: u64 },
}

impl Row<'_> {
    /// The `encoded` row, if it is valid.
    pub fn parse(encoded: &[u8]) -> Option<Row<'_>> {
        let number = |word: &[u8]| str::from_utf8(word).ok()?.parse::<u64>().ok();
        let id = |word: &[u8]| {
            let dash = memchr::memchr(b'-', word)?;
            Some(u128::from(number(&word[..dash])?) << 64 | u128::from(number(&word[dash + 1..])?))
        };
        Some(match decode(encoded)[..] {
            [b"state", last, added, deleted] => {
                Row::State { last: id(last)?, added: number(added)?, deleted: id(deleted)? }
            }
            [b"group", name, last, read] => Row::Group { name, last: id(last)?, read: number(read) },
            [b"consumer", group, name] => Row::Consumer { group, name },
            [b"pending", group, consumer, entry, at_ms, count] => {
                Row::Pending { group, consumer, id: id(entry)?, at_ms: number(at_ms)?, count: number(count)? }
            }
            [entry, ref words @ ..] if !words.is_empty() && words.len() % 2 == 0 => {
                Row::Entry { id: id(entry)?, words: words.to_vec() }
            }
            _ => return None,
        })
    }
}

/// The words of the Redis commands that add `row` to the stream `key`.
pub fn commands<'a>(key: &'a [u8], row: &'a [u8]) -> Result<Vec<Vec<&'a [u8]>>, String> {
    let is_id =
        |id: &[u8]| id.contains(&b'-') && id.iter().all(|byte| byte.is_ascii_digit() || *byte == b'-');
    Ok(match decode(row)[..] {
        // A group that is created and destroyed makes the stream exist even if it has no entries.
        [b"state", last, added, deleted] => vec![
            vec![b"XGROUP", b"CREATE", key, b"import", b"0", b"MKSTREAM"],
            vec![b"XGROUP", b"DESTROY", key, b"import"],
            vec![b"XSETID", key, last, b"ENTRIESADDED", added, b"MAXDELETEDID", deleted],
        ],
        [b"group", name, last, read] => {
            vec![vec![b"XGROUP", b"CREATE", key, name, last, b"ENTRIESREAD", read]]
        }
        [b"consumer", group, name] => vec![vec![b"XGROUP", b"CREATECONSUMER", key, group, name]],
        [b"pending", group, consumer, id, at_ms, count] if is_id(id) => {
            vec![vec![
                b"XCLAIM",
                key,
                group,
                consumer,
                b"0",
                id,
                b"TIME",
                at_ms,
                b"RETRYCOUNT",
                count,
                b"FORCE",
                b"JUSTID",
            ]]
        }
        [id, ref fields @ ..] if is_id(id) && !fields.is_empty() && fields.len() % 2 == 0 => {
            vec![[&[b"XADD", key, id], fields].concat()]
        }
        _ => {
            return Err(
                "a row of the stream is not an entry, a state, a group, a consumer or a pending entry"
                    .to_owned(),
            );
        }
    })
}
