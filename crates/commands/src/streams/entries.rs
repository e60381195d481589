//! Appends entries, trims them, and returns ranges of them.

use quorate_wire::Reply;

use super::id::Id;
use super::layout::{Entry, Metadata, Stream, first, last};
use super::{Budget, NO_SUCH_KEY, at_least_zero, change, now_ms, open};
use crate::args::{Args, SYNTAX_ERROR, unsupported, wrong_arity};
use crate::collections::Outcome;
use crate::database::Database;
use crate::err;
use crate::error::Error;
use crate::tree::SortedMap;

/// Trimming with `~` waits until this many entries can go, so that most `XADD`s leave the oldest page alone.
const TRIM_STEP: usize = 100;
/// As in Redis, it waits for fewer entries if they have this many bytes.
const TRIM_STEP_BYTES: usize = 4 << 10;
/// The `LIMIT` of trimming with `~`, unless one is given.
const TRIM_LIMIT: u64 = 10_000;

/// Which entries trimming keeps.
#[derive(Clone, Copy, Debug)]
enum Threshold {
    Length(u64),
    Id(Id),
}

/// The options of `XADD` and `XTRIM`.
#[derive(Debug, Default)]
struct Options {
    threshold: Option<Threshold>,
    is_approximate: bool,
    /// Whether the threshold follows `~` or `=`.
    has_sign: bool,
    limit: Option<u64>,
    must_exist: bool,
    /// The position of the first argument that is no option.
    end: usize,
}

impl Options {
    fn parse(args: &Args<'_>) -> Result<Options, Error> {
        let (mut options, mut at, mut has_policy) = (Options::default(), 2, false);
        let is_add = args.is(0, "XADD");
        while at < args.len() {
            let has_value = at + 1 < args.len();
            if has_value && (args.is(at, "MAXLEN") || args.is(at, "MINID")) {
                at = options.parse_threshold(args, at)?;
            } else if has_value && args.is(at, "LIMIT") {
                at += 1;
                let limit = args.number(at)?.try_into().map_err(|_| "The LIMIT argument must be >= 0.")?;
                options.limit = Some(limit);
            } else if is_add && args.is(at, "NOMKSTREAM") {
                options.must_exist = true;
            } else if !has_policy && args.is(at, "KEEPREF") {
                has_policy = true;
            } else if !has_policy && (args.is(at, "DELREF") || args.is(at, "ACKED")) {
                let what = format!("{} {}", args.text(0), args.text(at)).to_uppercase();
                return Err(unsupported(&what, "trimming ignores the groups. Use XACKDEL or XDELEX"));
            } else if is_add && has_value && (args.is(at, "IDMP") || args.is(at, "IDMPAUTO")) {
                let what = format!("XADD {}", args.text(at).to_uppercase());
                return Err(unsupported(&what, "streams do not track producers. Use a script with SET NX"));
            } else {
                break;
            }
            at += 1;
        }
        Ok(Options { end: at, ..options })
    }

    /// Parses `MAXLEN` or `MINID` at `at`, and returns the position of its last argument.
    fn parse_threshold(&mut self, args: &Args<'_>, at: usize) -> Result<usize, &'static str> {
        if self.threshold.is_some() {
            return Err("syntax error, MAXLEN and MINID options at the same time are not compatible");
        }
        self.has_sign = at + 2 < args.len() && matches!(args.at(at + 1), b"~" | b"=");
        self.is_approximate = self.has_sign && args.is(at + 1, "~");
        let value_at = at + 1 + usize::from(self.has_sign);
        self.threshold = Some(if args.is(at, "MINID") {
            Threshold::Id(Id::parse(args.at(value_at))?)
        } else {
            let length = args.number(value_at)?.try_into();
            Threshold::Length(length.map_err(|_| "The MAXLEN argument must be >= 0.")?)
        });
        Ok(value_at)
    }

    fn check_limit(&self, args: &Args<'_>) -> Result<(), &'static str> {
        match (self.limit, self.threshold) {
            (Some(1..), None) => {
                Err("syntax error, LIMIT cannot be used without specifying a trimming strategy")
            }
            (_, None) if args.is(0, "XTRIM") => {
                Err("syntax error, XTRIM must be called with a trimming strategy")
            }
            // For its log and its replicas, Redis replaces `~` by `=` and leaves `LIMIT`, which has no effect then.
            (Some(_), _) if !self.has_sign => {
                Err("syntax error, LIMIT cannot be used without the special ~ option")
            }
            _ => Ok(()),
        }
    }

    /// Deletes the oldest of `len` entries, and returns how many. `newest_bytes` is the size of the last one, if that is known.
    fn trim(&self, stream: &mut Stream<&mut SortedMap>, len: usize, newest_bytes: Option<usize>) -> usize {
        let Some(threshold) = self.threshold else { return 0 };
        let mut count = match threshold {
            Threshold::Length(kept) => len - first(0..len, kept).len(),
            Threshold::Id(id) => stream.count_before(id),
        };
        if self.is_approximate {
            count = first(0..count, all_if_zero(self.limit.unwrap_or(TRIM_LIMIT))).len();
            // Redis also drops its last node, which is not full, if none of its entries stays.
            if (1..len).contains(&count) {
                // The newest entry stands for the size of the oldest, whose page need not be read then.
                let read = || stream.entries(len - 1..len).flat_map(Entry::words).map(<[u8]>::len).sum();
                let bytes = newest_bytes.unwrap_or_else(read);
                count -= count % (TRIM_STEP_BYTES / bytes.max(1)).clamp(1, TRIM_STEP);
            }
        }
        stream.remove_oldest(count);
        count
    }
}

/// A count for which 0 means no limit.
pub(super) fn all_if_zero(count: u64) -> u64 {
    if count == 0 { u64::MAX } else { count }
}

/// The id that `XADD` was asked for.
#[derive(Clone, Copy, Debug)]
enum NewId {
    Generated,
    InMillisecond(u64),
    Given(Id),
}

impl NewId {
    fn parse(text: &[u8]) -> Result<NewId, &'static str> {
        match text {
            b"*" => Ok(NewId::Generated),
            [ms @ .., b'-', b'*'] if !ms.contains(&b'-') => Ok(NewId::InMillisecond(Id::parse(ms)?.ms())),
            _ => Id::parse(text).map(NewId::Given),
        }
    }

    /// The id of an entry after `last`. If the clock went back, a generated id stays in the millisecond of `last`.
    fn after(self, last: Id, now_ms: u64) -> Result<Id, &'static str> {
        let next =
            last.next().ok_or("The stream has exhausted the last possible ID, unable to add more items")?;
        let id = match self {
            NewId::Generated => Some(next.max(Id::new(now_ms, 0))),
            NewId::InMillisecond(ms) => Some(next.max(Id::new(ms, 0))).filter(|id| id.ms() == ms),
            NewId::Given(id) => Some(id).filter(|id| *id > last),
        };
        id.ok_or("The ID specified in XADD is equal or smaller than the target stream top item")
    }
}

pub(super) fn add(args: &Args<'_>, database: &mut Database) -> Outcome {
    let options = Options::parse(args)?;
    let wanted = (options.end < args.len()).then(|| NewId::parse(args.at(options.end))).transpose()?;
    options.check_limit(args)?;
    let words = args.skip(args.len().min(options.end + 1));
    let Some(wanted) = wanted.filter(|_| words.len() > 0 && words.len().is_multiple_of(2)) else {
        return Err(wrong_arity("xadd"));
    };
    if matches!(wanted, NewId::Given(Id::ZERO)) {
        return Err("The ID specified in XADD must be greater than 0-0".into());
    }
    let now_ms = now_ms(database);
    change(database, args.at(1), |stream| {
        if options.must_exist && !stream.exists() {
            return Ok(Reply::Null);
        }
        let (id, len) = stream.append(words.iter(), |last| wanted.after(last, now_ms))?;
        options.trim(stream, len, Some(words.iter().map(<[u8]>::len).sum()));
        Ok(id.reply())
    })
}

pub(super) fn trim(args: &Args<'_>, database: &mut Database) -> Outcome {
    let options = Options::parse(args)?;
    if options.end < args.len() {
        return Err(SYNTAX_ERROR.into());
    }
    options.check_limit(args)?;
    change(database, args.at(1), |stream| Ok(Reply::count(options.trim(stream, stream.len(), None))))
}

pub(super) fn length(args: &Args<'_>, database: &mut Database) -> Outcome {
    Ok(Reply::count(open(database, args.at(1))?.len()))
}

/// `XRANGE` and `XREVRANGE`.
pub(super) fn range(args: &Args<'_>, database: &mut Database) -> Outcome {
    let is_reversed = args.is(0, "XREVRANGE");
    let (start, end) = if is_reversed { (3, 2) } else { (2, 3) };
    let (ids, mut count) = (Id::parse_range(args.at(start), args.at(end))?, u64::MAX);
    for at in (4..args.len()).step_by(2) {
        if !args.is(at, "COUNT") || at + 1 == args.len() {
            return Err(SYNTAX_ERROR.into());
        }
        count = at_least_zero(args.number(at + 1)?);
    }
    let stream = open(database, args.at(1))?;
    if count == 0 && stream.exists() {
        return Ok(Reply::NullArray);
    }
    let positions = if is_reversed { last } else { first }(stream.entry_positions(ids), count);
    let mut reply = Budget::new(&stream.0.run).array(stream.entries(positions).map(Entry::reply))?;
    if is_reversed && let Reply::Array(entries) = &mut reply {
        entries.reverse();
    }
    Ok(reply)
}

pub(super) fn set_id(args: &Args<'_>, database: &mut Database) -> Outcome {
    let too_small = |than: &str| Err(err!("The ID specified in XSETID is smaller than {than}"));
    let (last_id, mut entries_added, mut max_deleted_id) = (Id::parse(args.at(2))?, None, Id::ZERO);
    for at in (4..=args.len()).step_by(2) {
        if at < args.len() && args.is(at - 1, "ENTRIESADDED") {
            let count = u64::try_from(args.number(at)?).map_err(|_| "entries_added must be positive")?;
            entries_added = Some(count);
        } else if at < args.len() && args.is(at - 1, "MAXDELETEDID") {
            max_deleted_id = Id::parse(args.at(at))?;
            if last_id < max_deleted_id {
                return too_small("the provided max_deleted_entry_id");
            }
        } else {
            return Err(SYNTAX_ERROR.into());
        }
    }
    change(database, args.at(1), |stream| {
        let old = stream.metadata();
        if !stream.exists() {
            return Err(NO_SUCH_KEY.into());
        }
        if last_id < old.max_deleted_id {
            return too_small("current max_deleted_entry_id");
        }
        if stream.last_entry().is_some_and(|entry| last_id < entry.id) {
            return too_small("the target stream top item");
        }
        if entries_added.is_some_and(|added| added < stream.len() as u64) {
            return Err(
                "The entries_added specified in XSETID is smaller than the target stream length".into()
            );
        }
        stream.set_metadata(Metadata {
            last_id,
            max_deleted_id: if max_deleted_id == Id::ZERO { old.max_deleted_id } else { max_deleted_id },
            entries_added: entries_added.unwrap_or(old.entries_added),
        });
        Ok(Reply::OK)
    })
}
