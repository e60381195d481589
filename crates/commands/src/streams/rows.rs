//! Converts a whole stream to and from the rows in which it is dumped and restored.

use quorate_interchange::stream::Row;

use super::checked_name;
use super::id::Id;
use super::layout::{Delivery, Metadata, Progress, Stream};
use crate::database::STOPPED;
use crate::error::Error;
use crate::tree::SortedMap;

/// The reply of Redis to an invalid payload.
pub(crate) const BAD_FORMAT: &str = "Bad data format";

/// The reply to `DUMP` of the stream in `map`.
pub(crate) fn payload(map: &SortedMap, now_ms: u64) -> Vec<u8> {
    let stream = Stream(map);
    let entries = stream
        .entries(0..stream.len())
        .map(|entry| Row::Entry { id: entry.id.0, words: entry.words().collect() });
    let Metadata { last_id, max_deleted_id, entries_added: added } = stream.metadata();
    let state = Row::State { last: last_id.0, added, deleted: max_deleted_id.0 };
    let groups = stream.groups().flat_map(|(group, Progress { last_delivered_id, entries_read: read })| {
        let consumers = stream.consumers(group).map(move |(name, _)| Row::Consumer { group, name });
        let pending = stream.pending(group, stream.pending_positions(group, None, Id::ALL));
        let pending = pending.map(move |(Id(id), Delivery { consumer, at_ms, count })| Row::Pending {
            group,
            consumer,
            id,
            at_ms,
            count,
        });
        std::iter::once(Row::Group { name: group, last: last_delivered_id.0, read })
            .chain(consumers)
            .chain(pending)
    });
    let rows = entries.chain([state]).chain(groups).take_while(|row| {
        let words = if let Row::Entry { words, .. } = row { &words[..] } else { &[] };
        map.run.count(|usage| {
            usage.add_copy(1, size_of_val(words) + words.iter().map(|it| it.len()).sum::<usize>());
        })
    });
    quorate_interchange::rdb::stream_to_payload(rows, now_ms)
}

/// Fills an empty `map` with the encoded `rows` of a payload or a snapshot. Its consumers count as seen at `now_ms`.
pub(crate) fn fill<'a>(
    map: &mut SortedMap,
    rows: impl Iterator<Item = &'a [u8]>,
    now_ms: u64,
) -> Result<(), Error> {
    let (mut stream, mut top) = (Stream(map), 0);
    for row in rows {
        if stream.0.run.progress().is_stopped() {
            return Err(STOPPED);
        }
        match Row::parse(row).ok_or(BAD_FORMAT)? {
            Row::Entry { id, words } if id > top => {
                stream.add_entry(Id(id), words.iter().copied());
                top = id;
            }
            Row::State { last, added, deleted } if last >= top => {
                stream.set_metadata(Metadata {
                    last_id: Id(last),
                    max_deleted_id: Id(deleted),
                    entries_added: added,
                });
            }
            // An entry would be overwritten, here or by a later `XADD`.
            Row::Entry { .. } | Row::State { .. } => return Err(BAD_FORMAT.into()),
            Row::Group { name, last, read } => {
                stream.set_group(
                    checked_name(name)?,
                    Progress { last_delivered_id: Id(last), entries_read: read },
                );
            }
            Row::Consumer { group, name } => stream.see_consumer(group, checked_name(name)?, now_ms),
            Row::Pending { group, consumer, id, at_ms, count } => {
                // The entries that `XNACK` has released go to a consumer that has no name and no row.
                if consumer.is_empty() {
                    stream.see_consumer(group, consumer, now_ms);
                }
                stream.set_pending(group, Id(id), Delivery { consumer, at_ms, count });
            }
        }
    }
    Ok(())
}
