//! `XINFO`.

use quorate_wire::Reply;

use super::entries::all_if_zero;
use super::groups::Counters;
use super::id::Id;
use super::layout::{Consumer, Entry, Progress, Stream, first};
use super::{Budget, NO_SUCH_KEY, Subcommand, bulk, name, no_group, now_ms, open, subcommand_syntax_error};
use crate::args::Args;
use crate::collections::Outcome;
use crate::database::Database;
use crate::error::Error;
use crate::tree::SortedMap;

/// The `COUNT` of `FULL`, unless one is given.
const DEFAULT_COUNT: u64 = 10;
/// Fields about idempotent producers, which there are not. Some clients find the other fields by their positions.
const PRODUCER_FIELDS: [&str; 6] =
    ["idmp-duration", "idmp-maxsize", "pids-tracked", "iids-tracked", "iids-added", "iids-duplicates"];
const ZERO: Reply = Reply::Integer(0);

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand {
        syntax: "CONSUMERS key group",
        summary: "Describes the consumers of a group.",
        arity: 4,
        run: consumers,
    },
    Subcommand { syntax: "GROUPS key", summary: "Describes the groups of a stream.", arity: 3, run: groups },
    Subcommand {
        syntax: "STREAM key [FULL [COUNT count]]",
        summary: "Describes a stream; with FULL, also its first entries and pending entries.",
        arity: -3,
        run: stream,
    },
];

fn map(fields: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
    Reply::Map(fields.into_iter().map(|(name, value)| (Reply::Bulk(name.into()), value)).collect())
}

fn existing<'d>(args: &Args<'_>, database: &'d mut Database) -> Result<Stream<&'d SortedMap>, Error> {
    Some(open(database, args.at(2))?).filter(Stream::exists).ok_or_else(|| NO_SUCH_KEY.into())
}

fn consumers(args: &Args<'_>, database: &mut Database) -> Outcome {
    let (group, now_ms) = (name(args, 3)?, now_ms(database));
    let stream = existing(args, database)?;
    stream.group(group).ok_or_else(|| no_group(args))?;
    let since = |at_ms| Reply::count(now_ms.saturating_sub(at_ms));
    Budget::new(&stream.0.run).array(stream.consumers(group).map(|(consumer, times)| {
        map([
            ("name", bulk(consumer)),
            ("pending", Reply::count(stream.pending_positions(group, Some(consumer), Id::ALL).len())),
            ("idle", since(times.seen_ms)),
            ("inactive", times.active_ms.map_or(Reply::Integer(-1), since)),
        ])
    }))
}

fn groups(args: &Args<'_>, database: &mut Database) -> Outcome {
    let stream = existing(args, database)?;
    let counters = Counters::of(&stream);
    Budget::new(&stream.0.run).array(stream.groups().map(|(group, progress)| {
        let fields = [
            ("name", bulk(group)),
            ("consumers", Reply::count(stream.consumer_count(group))),
            ("pending", Reply::count(stream.pending_positions(group, None, Id::ALL).len())),
        ];
        map(fields.into_iter().chain(progress_fields(&counters, progress)))
    }))
}

fn progress_fields(counters: &Counters, progress: Progress) -> [(&'static str, Reply); 3] {
    [
        ("last-delivered-id", progress.last_delivered_id.reply()),
        ("entries-read", progress.entries_read.map_or(Reply::Null, Reply::count)),
        ("lag", counters.lag(progress).map_or(Reply::Null, Reply::Integer)),
    ]
}

fn stream(args: &Args<'_>, database: &mut Database) -> Outcome {
    let stream = existing(args, database)?;
    let count = match args.len() {
        3 => None,
        4 if args.is(3, "FULL") => Some(DEFAULT_COUNT),
        6 if args.is(3, "FULL") && args.is(4, "COUNT") => {
            Some(args.number(5)?.try_into().map_or(DEFAULT_COUNT, all_if_zero))
        }
        _ => return Err(subcommand_syntax_error(args)),
    };
    let counters = Counters::of(&stream);
    let mut fields = vec![
        ("length", Reply::count(counters.len)),
        ("radix-tree-keys", ZERO),
        ("radix-tree-nodes", ZERO),
        ("last-generated-id", counters.metadata.last_id.reply()),
        ("max-deleted-entry-id", counters.metadata.max_deleted_id.reply()),
        ("entries-added", Reply::count(counters.metadata.entries_added)),
        ("recorded-first-entry-id", counters.first_id.reply()),
    ];
    fields.extend(PRODUCER_FIELDS.map(|name| (name, ZERO)));
    if let Some(count) = count {
        fields
            .extend(Full { stream: &stream, counters, count, budget: Budget::new(&stream.0.run) }.fields()?);
    } else {
        fields.extend([
            ("groups", Reply::count(stream.group_count())),
            ("first-entry", stream.first_entry().map_or(Reply::Null, Entry::reply)),
            ("last-entry", stream.last_entry().map_or(Reply::Null, Entry::reply)),
        ]);
    }
    Ok(map(fields))
}

/// Builds the lists of `XINFO STREAM FULL`. Those of entries have at most `count` elements.
struct Full<'a> {
    stream: &'a Stream<&'a SortedMap>,
    counters: Counters,
    count: u64,
    budget: Budget,
}

impl Full<'_> {
    fn fields(&mut self) -> Result<[(&'static str, Reply); 2], Error> {
        let stream = self.stream;
        let entries =
            self.budget.array(stream.entries(first(0..stream.len(), self.count)).map(Entry::reply))?;
        let groups = stream.groups().map(|(group, progress)| self.group(group, progress));
        Ok([("entries", entries), ("groups", Reply::Array(groups.collect::<Result<_, _>>()?))])
    }

    fn group(&mut self, group: &[u8], progress: Progress) -> Outcome {
        let (stream, (count, pending)) = (self.stream, self.pending(group, None)?);
        let consumers =
            stream.consumers(group).map(|(consumer, times)| self.consumer(group, consumer, times));
        let consumers = Reply::Array(consumers.collect::<Result<_, _>>()?);
        let mut fields = vec![("name", bulk(group))];
        fields.extend(progress_fields(&self.counters, progress));
        fields.extend([("pel-count", count), ("nacked-count", ZERO)]);
        self.budget.charge(size_of_val(&fields[..]) + group.len())?;
        Ok(map(fields.into_iter().chain([("pending", pending), ("consumers", consumers)])))
    }

    fn consumer(&mut self, group: &[u8], consumer: &[u8], times: Consumer) -> Outcome {
        let (count, pending) = self.pending(group, Some(consumer))?;
        let fields = [
            ("name", bulk(consumer)),
            ("seen-time", Reply::count(times.seen_ms)),
            ("active-time", times.active_ms.map_or(Reply::Integer(-1), Reply::count)),
            ("pel-count", count),
            ("pending", pending),
        ];
        self.budget.charge(size_of_val(&fields) + consumer.len())?;
        Ok(map(fields))
    }

    /// The number of pending entries of a group or one of its consumers, and the first of them.
    fn pending(&mut self, group: &[u8], consumer: Option<&[u8]>) -> Result<(Reply, Reply), Error> {
        let positions = self.stream.pending_positions(group, consumer, Id::ALL);
        let listed =
            self.stream.pending(group, first(positions.clone(), self.count)).map(|(id, delivery)| {
                let mut row = vec![id.reply()];
                row.extend(consumer.is_none().then(|| bulk(delivery.consumer)));
                row.extend([delivery.at_ms, delivery.count].map(Reply::count));
                Reply::Array(row)
            });
        Ok((Reply::count(positions.len()), self.budget.array(listed)?))
    }
}
