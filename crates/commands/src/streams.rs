//! Streams and their consumer groups, which only a serial keyspace offers.
//!
//! A stream is one ordered map, which [`layout`] describes. It can have millions of entries, and only the pages that a command
//! touches are read, so ranges and counts are found by position and not by iteration. While a page is unread, the map seems to
//! lack its members. The runner discards such a run, but no command may panic in it.
//!
//! These commands check their arguments when they run, because Redis reports some faults only if the key exists.

use std::iter::once;

use bytes::Bytes;
use quorate_types::Limit;
use quorate_wire::{Reply, Writes};

use self::layout::Stream;
use crate::args::{Args, wrong_arity};
use crate::collections::{Outcome, REPLY_BYTES_MAX, check_reply_within, serial};
use crate::database::Database;
use crate::err;
use crate::error::{Code, Error};
use crate::spec::Spec;
use crate::statement::{Parse, Parsed, Statement};
use crate::tree::{Run, SortedMap};

mod claims;
mod entries;
mod groups;
mod id;
mod info;
mod layout;
mod pending;
mod read;
mod removal;
pub(crate) mod rows;

/// The limit `stream_name_bytes_max`, for groups and consumers. Their names are repeated in each pending entry.
const NAME_BYTES_MAX: usize = 1_024;
const NO_SUCH_KEY: &str = "no such key";

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "xack" -4 Write WRITE ONE Stream [Drains] "5.0.0" |args, _| serial(args, Writes::Sometimes, pending::acknowledge); event None, import EDITS_WITH_TIME;
        "XACK key group id [id ...]"
        "Removes entries from the pending entries of a group, and returns how many were pending.";
    "xackdel" -6 Write WRITE ONE Stream [Drains] "8.2.0" |args, _| serial(args, Writes::Sometimes, removal::acknowledge_and_delete); event Chosen('t', removal::event), import EDITS_WITH_TIME;
        "XACKDEL key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]"
        "Acknowledges pending entries and deletes them; with ACKED, only those that no other group needs.";
    "xadd" -5 Write WRITE ONE Stream "5.0.0" |args, _| serial(args, Writes::Usually, entries::add); event Named('t', "xadd"), import EDITS_WITH_TIME;
        "XADD key [NOMKSTREAM] [KEEPREF] [MAXLEN | MINID [= | ~] threshold [LIMIT count]] * | id field value [field value ...]"
        "Appends an entry to a stream, trims it as XTRIM does, and returns the id of the entry.";
    "xautoclaim" -6 Write READ_WRITE ONE Stream [Drains] "6.2.0" |args, _| serial(args, Writes::Usually, claims::claim_idle); event None, import EDITS_WITH_TIME;
        "XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]"
        "Gives a consumer the pending entries that have been idle for some time, and returns where to continue.";
    "xclaim" -6 Write READ_WRITE ONE Stream [Drains] "5.0.0" |args, _| serial(args, Writes::Usually, claims::claim_named); event None, import EDITS_WITH_TIME;
        "XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]"
        "Gives a consumer these pending entries, if they have been idle for some time.";
    "xdel" -3 Write WRITE ONE Stream [Drains] "5.0.0" |args, _| serial(args, Writes::Sometimes, removal::delete); event Named('t', "xdel"), import EDITS_WITH_TIME;
        "XDEL key id [id ...]"
        "Deletes entries of a stream, and returns how many existed.";
    "xdelex" -5 Write WRITE ONE Stream [Drains] "8.2.0" |args, _| serial(args, Writes::Sometimes, removal::delete_each); event Chosen('t', removal::event), import EDITS_WITH_TIME;
        "XDELEX key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]"
        "Deletes entries of a stream; with DELREF also from the groups, and with ACKED only those that no group needs.";
    "xgroup" -2 Write WRITE SECOND Stream "5.0.0" |args, _| subcommand(args, Writes::Usually, groups::SUBCOMMANDS); event Chosen('t', groups::event), import EDITS_WITH_TIME;
        "XGROUP CREATE key group id [MKSTREAM] [ENTRIESREAD count] | SETID key group id [ENTRIESREAD count] | DESTROY key group | CREATECONSUMER key group consumer | DELCONSUMER key group consumer | HELP"
        "Creates, moves and deletes the consumer groups of a stream, and their consumers.";
    "xinfo" -2 Read READ SECOND Stream "5.0.0" |args, _| subcommand(args, Writes::Never, info::SUBCOMMANDS);
        "XINFO STREAM key [FULL [COUNT count]] | GROUPS key | CONSUMERS key group | HELP"
        "Describes a stream, its groups or their consumers. The fields about radix trees and idempotent producers are 0.";
    "xlen" 2 Read READ ONE Stream "5.0.0" |args, _| serial(args, Writes::Never, entries::length);
        "XLEN key"
        "Returns the number of entries of a stream.";
    "xpending" -3 Read READ ONE Stream "5.0.0" |args, _| serial(args, Writes::Never, pending::list);
        "XPENDING key group [[IDLE min-idle-time] start end count [consumer]]"
        "Counts or lists the entries that a group has delivered and that are not acknowledged.";
    "xrange" -4 Read READ ONE Stream "5.0.0" |args, _| serial(args, Writes::Never, entries::range);
        "XRANGE key start end [COUNT count]"
        "Returns the entries between two ids.";
    "xread" -4 Read READ STREAMS Stream [Blocks] "5.0.0" read::parse;
        "XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]"
        "Returns the entries after an id for each stream; with BLOCK, waits until there are some.";
    "xreadgroup" -7 Write READ_WRITE STREAMS Stream [Blocks, Drains] "5.0.0" read::parse; event None, import EDITS_WITH_TIME;
        "XREADGROUP GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] id [id ...]"
        "Delivers new entries to one consumer of a group, or its pending entries again; with BLOCK, waits for new ones.";
    "xrevrange" -4 Read READ ONE Stream "5.0.0" |args, _| serial(args, Writes::Never, entries::range);
        "XREVRANGE key end start [COUNT count]"
        "Returns the entries between two ids, newest first.";
    "xsetid" -3 Write WRITE ONE Stream "5.0.0" |args, _| serial(args, Writes::Usually, entries::set_id); event Named('t', "xsetid"), import EDITS_WITH_TIME;
        "XSETID key last-id [ENTRIESADDED count] [MAXDELETEDID id]"
        "Sets the last id and the counters of a stream.";
    "xtrim" -4 Write WRITE ONE Stream [Drains] "5.0.0" |args, _| serial(args, Writes::Sometimes, entries::trim); event Named('t', "xtrim"), import EDITS_WITH_TIME;
        "XTRIM key MAXLEN | MINID [= | ~] threshold [LIMIT count] [KEEPREF]"
        "Deletes the oldest entries of a stream, and returns how many. With ~, it deletes a multiple of 100, or all.";
};

/// Whether `pairs` of a [`Reply::Pairs`] are streams and their entries. Unlike other pairs, whose values are never arrays, they
/// are a map in RESP3 and an array of arrays in RESP2.
pub fn is_map_of_streams(pairs: &[(Reply, Reply)]) -> bool {
    matches!(pairs, [(_, Reply::Array(_)), ..])
}

/// A subcommand of `XGROUP` or `XINFO`.
struct Subcommand {
    /// Its name and arguments.
    syntax: &'static str,
    summary: &'static str,
    /// The number of words of the command; the minimum if negative.
    arity: i8,
    run: fn(&Args<'_>, &mut Database) -> Outcome,
}

fn subcommand(args: &Args<'_>, writes: Writes, rows: &[Subcommand]) -> Parsed {
    let name = args.text(0).to_uppercase();
    let wrong_arity = || wrong_arity(&format!("{name}|{}", args.text(1)).to_lowercase());
    if args.is(1, "HELP") {
        let head = format!("{name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
        let lines = rows.iter().flat_map(|row| [row.syntax.to_owned(), format!("    {}", row.summary)]);
        let help = Reply::Array(once(head).chain(lines).map(|line| Reply::Status(line.into())).collect());
        return if args.len() == 2 { Ok(Statement::Reply(help)) } else { Err(wrong_arity()) };
    }
    let Some(row) = rows.iter().find(|row| row.syntax.split(' ').next().is_some_and(|word| args.is(1, word)))
    else {
        return Err(err!("unknown subcommand '{:.128}'. Try {name} HELP.", args.text(1)));
    };
    let words = usize::from(row.arity.unsigned_abs());
    if args.len() < words || (row.arity > 0 && args.len() > words) {
        return Err(wrong_arity());
    }
    serial(args, writes, row.run)
}

fn subcommand_syntax_error(args: &Args<'_>) -> Error {
    let (name, subcommand) = (args.text(0).to_uppercase(), args.text(1));
    err!("unknown subcommand or wrong number of arguments for '{subcommand}'. Try {name} HELP.")
}

/// The stream at `key`, which may not exist.
fn open<'d>(database: &'d mut Database, key: &[u8]) -> Result<Stream<&'d SortedMap>, Error> {
    database.key(key)?.stream().map(Stream)
}

/// Changes the stream at `key`. Only an error that aborts the program may follow a write.
fn change<T>(
    database: &mut Database,
    key: &[u8],
    change: impl FnOnce(&mut Stream<&mut SortedMap>) -> Result<T, Error>,
) -> Result<T, Error> {
    database.key(key)?.change_stream(|map| change(&mut Stream(map)))?
}

fn now_ms(database: &Database) -> u64 {
    database.keyless().wall_ms
}

/// Argument `at` as the name of a group or a consumer.
fn name<'a>(args: &Args<'a>, at: usize) -> Result<&'a [u8], Error> {
    checked_name(args.at(at))
}

fn checked_name(name: &[u8]) -> Result<&[u8], Error> {
    Some(name).filter(|name| name.len() <= NAME_BYTES_MAX).ok_or_else(|| {
        Error::exceeds(Limit::StreamNameBytes, format!(
            "the name of a consumer or its group has at most {NAME_BYTES_MAX} bytes (stream_name_bytes_max); \
             nothing was written"
        ))
    })
}

/// The group in the second argument, if the stream in the first has it.
fn existing_group<'a>(args: &Args<'a>, database: &mut Database) -> Result<&'a [u8], Error> {
    let group = name(args, 2)?;
    let progress = open(database, args.at(1))?.group(group);
    progress.map(|_| group).ok_or_else(|| no_key_or_group(&args.text(1), &args.text(2)))
}

fn no_key_or_group(key: &str, group: &str) -> Error {
    Error::new(Code::NoGroup, format!("No such key '{key}' or consumer group '{group}'"))
}

/// The error of a subcommand whose stream lacks its group.
fn no_group(args: &Args<'_>) -> Error {
    Error::new(
        Code::NoGroup,
        format!("No such consumer group '{}' for key name '{}'", args.text(3), args.text(2)),
    )
}

/// A count or a time, for which a negative number means zero.
fn at_least_zero(number: i64) -> u64 {
    number.max(0).unsigned_abs()
}

fn bulk(bytes: &[u8]) -> Reply {
    Reply::Bulk(Bytes::copy_from_slice(bytes))
}

/// Bounds the memory and the time of a command whose work grows with the stream and not with its arguments.
#[derive(Debug, Default)]
struct Budget {
    used_bytes: usize,
    bytes_max: usize,
}

impl Budget {
    fn new(run: &Run) -> Budget {
        Budget { used_bytes: 0, bytes_max: run.bytes_max(REPLY_BYTES_MAX) }
    }

    /// Counts an element with `bytes` in its strings, and fails at the limit on the size of a reply.
    fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        self.used_bytes += size_of::<Reply>() + bytes;
        check_reply_within(self.bytes_max, once(self.used_bytes))
    }

    /// Counts an element of the reply.
    fn admit(&mut self, reply: Reply) -> Result<Reply, Error> {
        self.charge(reply.bytes())?;
        Ok(reply)
    }

    /// An array of `replies`. It stops reading them at the limit.
    fn array(&mut self, replies: impl Iterator<Item = Reply>) -> Outcome {
        replies.map(|reply| self.admit(reply)).collect::<Result<_, _>>().map(Reply::Array)
    }
}

#[cfg(test)]
mod tests;
