//! `XREAD` and `XREADGROUP`.

use std::ops::Range;

use bytes::Bytes;
use quorate_wire::{Blocked, Reply, Writes};

use super::entries::all_if_zero;
use super::groups::Counters;
use super::id::Id;
use super::layout::{Consumer, Delivery, Entry, Stream, first};
use super::{Budget, at_least_zero, bulk, change, name, no_key_or_group, now_ms, open};
use crate::args::{Args, OwnedArgs, SYNTAX_ERROR, unsupported};
use crate::collections::Outcome;
use crate::database::Database;
use crate::err;
use crate::error::Error;
use crate::statement::{Context, Parsed, Statement};
use crate::tree::{Direction, SortedMap};
use crate::usage::RESULT_BYTES_MAX;

/// A consumer that finds nothing is noted as seen only this often. Each write of a stream wakes its waiters, so otherwise they
/// would wake each other without end.
const SEEN_INTERVAL_MS: u64 = 1_000;
/// The size of the entries that `XREADGROUP` without `COUNT` returns at most. The rest of a reply is for the names of the streams.
const PORTION_BYTES_MAX: usize = RESULT_BYTES_MAX - (64 << 10);
/// About what a pending entry takes in pages, besides twice the names of its group and consumer.
const PENDING_BYTES: usize = 64;

/// Ends an `XREADGROUP` without `COUNT` before it is too large for a small run. Its client asks again, and gets the following entries.
struct Portion {
    bytes_left: usize,
    entries_left: usize,
}

impl Portion {
    /// The portion of a command that may note at most `entries_max` deliveries.
    fn new(options: Options, entries_max: usize) -> Portion {
        if options.count == u64::MAX {
            Portion { bytes_left: PORTION_BYTES_MAX, entries_left: entries_max }
        } else {
            Portion { bytes_left: usize::MAX, entries_left: usize::MAX }
        }
    }

    /// Whether `entry` may follow the `earlier` ones of its stream. The first always may, because a stream without entries in the reply
    /// would seem to have none left.
    fn admits(&mut self, entry: &Reply, earlier: &[Reply]) -> bool {
        let bytes = size_of::<Reply>() + entry.bytes();
        let has_room = bytes <= self.bytes_left && self.entries_left > 0;
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.entries_left = self.entries_left.saturating_sub(1);
        has_room || earlier.is_empty()
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Options {
    /// The most entries of each stream, or 0 for all.
    count: u64,
    timeout_ms: Option<u64>,
    /// The position of the group, which the consumer follows.
    group_at: Option<usize>,
    skips_pending: bool,
    /// The position of the first key.
    keys_at: usize,
    streams: usize,
}

impl Options {
    fn parse(args: &Args<'_>, wall_ms: u64) -> Result<Options, Error> {
        let (mut options, mut at) = (Options::default(), 1);
        let only_for_groups = |option: &str| {
            args.is(0, "XREADGROUP").then_some(()).ok_or_else(|| {
                err!("The {option} option is only supported by XREADGROUP. You called XREAD instead.")
            })
        };
        loop {
            let is = |word: &str, values: usize| at + values < args.len() && args.is(at, word);
            if is("STREAMS", 1) {
                return options.with_streams(args, at + 1);
            } else if is("COUNT", 1) {
                (options.count, at) = (at_least_zero(args.number(at + 1)?), at + 2);
            } else if is("BLOCK", 1) {
                (options.timeout_ms, at) = (Some(timeout_ms(args, at + 1, wall_ms)?), at + 2);
            } else if is("GROUP", 2) {
                only_for_groups("GROUP")?;
                (options.group_at, at) = (Some(at + 1), at + 3);
            } else if is("NOACK", 0) {
                only_for_groups("NOACK")?;
                (options.skips_pending, at) = (true, at + 1);
            } else if is("CLAIM", 1) {
                only_for_groups("CLAIM")?;
                return Err(unsupported(
                    "XREADGROUP CLAIM",
                    "reads do not take over entries. Use XAUTOCLAIM",
                ));
            } else {
                return Err(SYNTAX_ERROR.into());
            }
        }
    }

    fn with_streams(self, args: &Args<'_>, keys_at: usize) -> Result<Options, Error> {
        let (words, is_for_group) = (args.len() - keys_at, args.is(0, "XREADGROUP"));
        if !words.is_multiple_of(2) {
            let (name, ids) =
                if is_for_group { ("xreadgroup", " or '>'") } else { ("xread", ", '+', or '$'") };
            return Err(err!(
                "Unbalanced '{name}' list of streams: for each stream key an ID{ids} must be specified."
            ));
        }
        if is_for_group && self.group_at.is_none() {
            return Err("Missing GROUP option for XREADGROUP".into());
        }
        Ok(Options { count: all_if_zero(self.count), keys_at, streams: words / 2, ..self })
    }

    fn keys<'a>(&self, args: &Args<'a>) -> impl Iterator<Item = &'a [u8]> + Clone + use<'a> {
        args.skip(self.keys_at).upto(self.streams).iter()
    }

    /// Opens all streams, and then finds where each is read from. That takes one run, even if the first key is unread.
    fn starts<Start>(
        &self,
        args: &Args<'_>,
        database: &mut Database,
        start: impl Fn(&[u8], &Stream<&SortedMap>, &[u8]) -> Result<Start, Error>,
    ) -> Result<Vec<Start>, Error> {
        let streams = self.keys(args).zip(args.skip(self.keys_at + self.streams).iter());
        let starts: Vec<_> = streams.map(|(key, id)| start(key, &open(database, key)?, id)).collect();
        starts.into_iter().collect()
    }

    /// The positions of the entries of `stream` that follow `id`, as far as `COUNT` allows.
    fn positions_after(&self, stream: &Stream<&SortedMap>, id: Id) -> Range<usize> {
        let positions = stream.entry_positions(id.later());
        stream.0.note_backlog(positions.clone(), Direction::Forward);
        first(positions, self.count)
    }

    /// What the command waits for if it finds nothing.
    fn blocked(&self, args: &Args<'_>) -> Option<Blocked> {
        let timeout_ms = self.timeout_ms?;
        let keys = self.keys(args).map(Bytes::copy_from_slice).collect();
        let mut blocked = Blocked::pop(keys, timeout_ms, Reply::NullArray);
        blocked.group = self.group_at.map(|at| Bytes::copy_from_slice(args.at(at)));
        Some(blocked)
    }
}

fn timeout_ms(args: &Args<'_>, at: usize, wall_ms: u64) -> Result<u64, &'static str> {
    let timeout_ms = args.integer(at).ok_or("timeout is not an integer or out of range")?;
    timeout_ms.checked_add_unsigned(wall_ms).ok_or("timeout is out of range")?;
    timeout_ms.try_into().map_err(|_| "timeout is negative")
}

pub(super) fn parse(args: &Args<'_>, context: Context) -> Parsed {
    let (options, args) = (Options::parse(args, context.wall_ms)?, args.owned());
    let run = move |database: &mut Database| match options.group_at {
        Some(at) => read_as_consumer(&args.args(), options, at, database),
        None => read(&args.args(), options, database),
    };
    let (name, writes) =
        options.group_at.map_or(("XREAD", Writes::Never), |_| ("XREADGROUP", Writes::Sometimes));
    let statement = if options.timeout_ms.is_some() { Statement::blocking } else { Statement::across };
    Ok(statement(name, writes, run))
}

fn read(args: &Args<'_>, options: Options, database: &mut Database) -> Outcome {
    let ids = options.starts(args, database, |_, stream, id| match id {
        b"$" => Ok(stream.metadata().last_id),
        b"+" => Ok(stream.last_entry().and_then(|entry| entry.id.previous()).unwrap_or_default()),
        b">" => Err(err!(
            "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option."
        )),
        _ => Ok(Id::parse(id)?),
    })?;
    let (mut found, mut budget) = (Vec::new(), Budget::new(&database.run));
    for (key, id) in options.keys(args).zip(&ids) {
        let stream = open(database, key)?;
        let (positions, mut entries) = (options.positions_after(&stream, *id), Vec::new());
        if positions.is_empty() {
            continue;
        }
        for entry in stream.entries(positions).map(Entry::reply) {
            entries.push(budget.admit(entry)?);
        }
        found.push((bulk(key), Reply::Array(entries)));
    }
    if !found.is_empty() {
        return Ok(Reply::Pairs(found));
    }
    if let Some(mut blocked) = options.blocked(args) {
        let ids: Vec<_> = ids.into_iter().map(Id::text).collect();
        let before_ids = args.upto(args.len() - ids.len()).iter();
        let retry: OwnedArgs = before_ids.chain(ids.iter().map(String::as_bytes)).collect();
        blocked.retry = Some(retry.args().to_instruction());
        database.block(blocked);
    }
    Ok(Reply::NullArray)
}

fn read_as_consumer(args: &Args<'_>, options: Options, group_at: usize, database: &mut Database) -> Outcome {
    let (group, consumer) = (name(args, group_at)?, name(args, group_at + 1)?);
    // The largest id stands for the new entries, as it does in Redis.
    let ids = options.starts(args, database, |key, stream, id| match id {
        _ if stream.group(group).is_none() => {
            let error = no_key_or_group(&String::from_utf8_lossy(key), &args.text(group_at));
            Err(Error::new(error.code, format!("{} in XREADGROUP with GROUP option", error.reason)))
        }
        b">" => Ok(Id::MAX),
        [sign @ (b'$' | b'+')] => Err(err!(
            "The {0} ID is meaningless in the context of XREADGROUP: you want to read the history of this \
             consumer by specifying a proper ID, or use the > ID to get new messages. The {0} ID would just \
             return an empty result set.",
            char::from(*sign)
        )),
        _ => Ok(Id::parse(id)?),
    })?;
    // A commit takes three quarters of a value, and pages have an overhead too.
    let write_bytes_max = database.run.conditions.value_bytes_max as usize / 2;
    let pending_max = write_bytes_max / (PENDING_BYTES + 2 * (group.len() + consumer.len()));
    let (budget, portion) = (Budget::new(&database.run), Portion::new(options, pending_max));
    let mut reader = Reader { group, consumer, now_ms: now_ms(database), options, budget, portion };
    let mut found = Vec::new();
    for (key, id) in options.keys(args).zip(ids) {
        let entries = change(database, key, |stream| reader.read(stream, id))?;
        if id != Id::MAX || !entries.is_empty() {
            found.push((bulk(key), Reply::Array(entries)));
        }
    }
    if !found.is_empty() {
        return Ok(Reply::Pairs(found));
    }
    options.blocked(args).into_iter().for_each(|blocked| database.block(blocked));
    Ok(Reply::NullArray)
}

/// One `XREADGROUP` while it goes through its streams.
struct Reader<'a> {
    group: &'a [u8],
    consumer: &'a [u8],
    now_ms: u64,
    options: Options,
    budget: Budget,
    portion: Portion,
}

impl Reader<'_> {
    fn read(&mut self, stream: &mut Stream<&mut SortedMap>, after: Id) -> Result<Vec<Reply>, Error> {
        let Reader { group, consumer, now_ms, .. } = *self;
        let entries =
            if after == Id::MAX { self.deliver_new(stream)? } else { self.deliver_again(stream, after)? };
        let is_outdated = |times: Consumer| now_ms.saturating_sub(times.seen_ms) > SEEN_INTERVAL_MS;
        if !entries.is_empty() && after == Id::MAX && !self.options.skips_pending {
            stream.set_consumer(group, consumer, Consumer { seen_ms: now_ms, active_ms: Some(now_ms) });
        } else if !entries.is_empty() || stream.consumer(group, consumer).is_none_or(is_outdated) {
            stream.see_consumer(group, consumer, now_ms);
        }
        Ok(entries)
    }

    fn deliver_new(&mut self, stream: &mut Stream<&mut SortedMap>) -> Result<Vec<Reply>, Error> {
        let Some(progress) = stream.group(self.group) else { return Ok(Vec::new()) };
        let positions = self.options.positions_after(&Stream(&*stream.0), progress.last_delivered_id);
        let (mut count, mut ids, mut entries) = (positions.len(), Vec::new(), Vec::new());
        for (id, entry) in stream.entries(positions).map(|entry| (entry.id, entry.reply())) {
            if !self.portion.admits(&entry, &entries) {
                count = ids.len();
                break;
            }
            ids.push(id);
            entries.push(self.budget.admit(entry)?);
        }
        // If a page is unread, the run is discarded, so its writes would be wasted.
        if count == 0 || ids.len() < count {
            return Ok(entries);
        }
        let counters = Counters::of(stream);
        stream.set_group(self.group, ids.iter().fold(progress, |old, id| counters.advance(old, *id)));
        if !self.options.skips_pending {
            ids.into_iter().try_for_each(|id| self.note_delivery(stream, id, 1))?;
        }
        Ok(entries)
    }

    fn deliver_again(&mut self, stream: &mut Stream<&mut SortedMap>, after: Id) -> Result<Vec<Reply>, Error> {
        let positions = stream.pending_positions(self.group, Some(self.consumer), after.later());
        let (mut entries, mut counts) = (Vec::new(), Vec::new());
        for (id, delivery) in stream.pending(self.group, first(positions, self.options.count)) {
            let entry = stream.entry(id);
            let reply = entry.map_or_else(|| Reply::Array(vec![id.reply(), Reply::NullArray]), Entry::reply);
            if !self.portion.admits(&reply, &entries) {
                break;
            }
            counts.extend(entry.map(|_| (id, delivery.count.saturating_add(1))));
            entries.push(self.budget.admit(reply)?);
        }
        counts.into_iter().try_for_each(|(id, count)| self.note_delivery(stream, id, count))?;
        Ok(entries)
    }

    fn note_delivery(
        &mut self,
        stream: &mut Stream<&mut SortedMap>,
        id: Id,
        count: u64,
    ) -> Result<(), Error> {
        self.budget.charge(self.group.len() + self.consumer.len())?;
        stream.set_pending(self.group, id, Delivery { consumer: self.consumer, at_ms: self.now_ms, count });
        Ok(())
    }
}
