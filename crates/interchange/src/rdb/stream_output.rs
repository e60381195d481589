//! Writes a stream with its consumer groups in the encoding of Redis 7.0.
//!
//! The rows of an export may come from different states of a stream. Redis refuses a whole file for one stream that contradicts
//! itself, so counters are raised to fit the entries, and each pending entry gets its consumer.

use std::collections::BTreeMap;

use super::output::{put_number, put_string};
use super::streams::{HAS_COMMON_FIELDS, WITH_COUNTERS};
use crate::stream::Row;

/// The defaults of Redis for one node. Trimming with `~` removes only whole nodes there.
const NODE_ENTRIES_MAX: usize = 100;
const NODE_BYTES_MAX: usize = 4 << 10;

/// An id, and its fields and values.
type Entry<'a> = (u128, Vec<&'a [u8]>);

#[derive(Default)]
struct Group<'a> {
    last: u128,
    read: Option<u64>,
    /// The time of the last delivery of each pending entry, and the number of its deliveries.
    deliveries: BTreeMap<u128, (u64, u64)>,
    consumers: BTreeMap<&'a [u8], Vec<u128>>,
}

/// Whether `row` has a word whose size Redis 8.8 encodes differently from Redis 7.0: <https://github.com/redis/redis/pull/15151>.
pub(super) fn ends_newer_redis(row: &Row<'_>) -> bool {
    matches!(row, Row::Entry { words, .. } if words.iter().any(|word| matches!(word.len(), 16_378 | 2_097_146)))
}

/// Appends the type and the content of a stream, whose entries are in their order.
pub(super) fn put_stream<'a>(out: &mut Vec<u8>, rows: impl Iterator<Item = Row<'a>>, now_ms: u64) {
    let (mut nodes, mut node_bytes) = (Vec::<Vec<Entry<'_>>>::new(), 0);
    let (mut groups, mut state) = (BTreeMap::<_, Group<'_>>::new(), (0, 0, 0));
    for row in rows {
        match row {
            Row::Entry { id, words } => {
                let bytes: usize = words.iter().map(|word| 2 + word.len()).sum();
                node_bytes += bytes;
                match nodes.last_mut() {
                    Some(node) if node.len() < NODE_ENTRIES_MAX && node_bytes <= NODE_BYTES_MAX => {
                        node.push((id, words));
                    }
                    _ => {
                        nodes.push(vec![(id, words)]);
                        node_bytes = bytes;
                    }
                }
            }
            Row::State { last, added, deleted } => state = (last, added, deleted),
            Row::Group { name, last, read } => {
                _ = groups.insert(name, Group { last, read, ..Group::default() });
            }
            Row::Consumer { group, name } => {
                _ = groups.entry(group).or_default().consumers.entry(name).or_default();
            }
            Row::Pending { group, consumer, id, at_ms, count } => {
                let group = groups.entry(group).or_default();
                group.deliveries.insert(id, (at_ms, count));
                group.consumers.entry(consumer).or_default().push(id);
            }
        }
    }
    out.push(WITH_COUNTERS);
    put_number(out, nodes.len() as u64);
    for node in &nodes {
        put_node(out, node);
    }
    let ids = || nodes.iter().flatten().map(|(id, _)| *id);
    let ((last, added, deleted), length) = (state, ids().count() as u64);
    let added = added.max(length);
    put_number(out, length);
    for id in [ids().fold(last, u128::max), ids().next().unwrap_or(0), deleted] {
        put_id(out, id);
    }
    put_number(out, added);
    put_number(out, groups.len() as u64);
    for (name, group) in groups {
        put_string(out, name);
        put_id(out, group.last);
        put_number(out, group.read.map_or(u64::MAX, |read| read.min(added)));
        put_pending(out, group, now_ms);
    }
}

fn put_pending(out: &mut Vec<u8>, group: Group<'_>, now_ms: u64) {
    put_number(out, group.deliveries.len() as u64);
    for (id, (at_ms, count)) in group.deliveries {
        out.extend(id.to_be_bytes());
        out.extend(at_ms.to_le_bytes());
        put_number(out, count);
    }
    put_number(out, group.consumers.len() as u64);
    for (name, ids) in group.consumers {
        put_string(out, name);
        out.extend(now_ms.to_le_bytes());
        put_number(out, ids.len() as u64);
        out.extend(ids.into_iter().flat_map(u128::to_be_bytes));
    }
}

fn put_id(out: &mut Vec<u8>, id: u128) {
    put_number(out, (id >> 64) as u64);
    put_number(out, id as u64);
}

/// Ids are relative to that of the first entry, and an entry with the same fields as that one has only its values.
fn put_node(out: &mut Vec<u8>, entries: &[Entry<'_>]) {
    let ((base, first), mut pack) = (&entries[0], Listpack::default());
    let common_fields = || first.iter().step_by(2);
    pack.integers([entries.len() as u64, 0, first.len() as u64 / 2]);
    common_fields().for_each(|field| pack.string(field));
    pack.integers([0]);
    for (id, words) in entries {
        let [ms, sequence] = [64, 0].map(|shift| ((id >> shift) as u64).wrapping_sub((base >> shift) as u64));
        let start = pack.items;
        if words.iter().step_by(2).eq(common_fields()) {
            pack.integers([HAS_COMMON_FIELDS as u64, ms, sequence]);
            words.iter().skip(1).step_by(2).for_each(|value| pack.string(value));
        } else {
            pack.integers([0, ms, sequence, words.len() as u64 / 2]);
            for word in words {
                pack.string(word);
            }
        }
        pack.integers([pack.items - start]);
    }
    put_string(out, &base.to_be_bytes());
    put_string(out, &pack.finish());
}

/// The reverse of [`Items`](super::packed::Items) for a listpack.
#[derive(Default)]
struct Listpack {
    bytes: Vec<u8>,
    items: u64,
}

impl Listpack {
    /// A number from 2^63 on stands for a negative one.
    fn integers<const N: usize>(&mut self, numbers: [u64; N]) {
        for number in numbers {
            match number {
                0..0x80 => self.item(&[number as u8], &[]),
                0x80..0x80_0000 => self.item(&[0xf2], &number.to_le_bytes()[..3]),
                _ => self.item(&[0xf4], &number.to_le_bytes()),
            }
        }
    }

    fn string(&mut self, string: &[u8]) {
        let [a, b, c, d] = (string.len() as u32).to_le_bytes();
        match string.len() {
            0..0x40 => self.item(&[0x80 | a], string),
            0x40..0x1000 => self.item(&[0xe0 | b, a], string),
            _ => self.item(&[0xf0, a, b, c, d], string),
        }
    }

    fn item(&mut self, head: &[u8], content: &[u8]) {
        self.bytes.extend_from_slice(head);
        self.bytes.extend_from_slice(content);
        // Its size follows, with seven bits in each byte. Redis expects a leading zero before 16,383 and 2,097,151.
        let size = head.len() + content.len();
        let further = if size < 0x80 { 0 } else { (size + 1).ilog2() / 7 };
        self.bytes.push((size >> (7 * further)) as u8);
        self.bytes.extend((0..further).rev().map(|at| (size >> (7 * at)) as u8 | 0x80));
        self.items += 1;
    }

    /// Adds the total size, the number of items and the end, which take seven bytes.
    fn finish(self) -> Vec<u8> {
        let (size, items) = (self.bytes.len() as u32 + 7, u16::try_from(self.items).unwrap_or(u16::MAX));
        [&size.to_le_bytes()[..], &items.to_le_bytes(), &self.bytes, &[0xff]].concat()
    }
}
