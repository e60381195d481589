//! `XGROUP`, and how many entries a group has read and has left.

use std::ops::Deref;

use quorate_wire::Reply;

use super::id::Id;
use super::layout::{Metadata, Progress, Stream};
use super::{Budget, Subcommand, change, name, no_group, now_ms, subcommand_syntax_error};
use crate::args::Args;
use crate::collections::Outcome;
use crate::database::Database;
use crate::error::{Code, Error};
use crate::spec::Called;
use crate::tree::SortedMap;

const KEY_REQUIRED: &str = "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use \
    the MKSTREAM option to create an empty stream automatically.";

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand {
        syntax: "CREATE key group id|$ [MKSTREAM] [ENTRIESREAD count]",
        summary: "Creates a group that delivers the entries after id.",
        arity: -5,
        run: create,
    },
    Subcommand {
        syntax: "CREATECONSUMER key group consumer",
        summary: "Adds a consumer to a group.",
        arity: 5,
        run: create_consumer,
    },
    Subcommand {
        syntax: "DELCONSUMER key group consumer",
        summary: "Deletes a consumer and its pending entries.",
        arity: 5,
        run: delete_consumer,
    },
    Subcommand { syntax: "DESTROY key group", summary: "Deletes a group.", arity: 4, run: destroy },
    Subcommand {
        syntax: "SETID key group id|$ [ENTRIESREAD count]",
        summary: "Lets a group continue after id.",
        arity: -5,
        run: set_id,
    },
];

/// The event of `XGROUP`, which is named after its subcommand.
pub(super) fn event(called: &Called<'_>) -> Option<&'static str> {
    ["xgroup-create", "xgroup-createconsumer", "xgroup-delconsumer", "xgroup-destroy", "xgroup-setid"]
        .into_iter()
        .find(|event| called.args.is(1, &event["xgroup-".len()..]))
}

/// The options of `CREATE` and `SETID`.
#[derive(Debug, Default)]
struct Options {
    makes_stream: bool,
    entries_read: Option<u64>,
}

impl Options {
    fn parse(args: &Args<'_>) -> Result<Options, Error> {
        let (mut options, mut rest) = (Options::default(), 5..args.len());
        while let Some(at) = rest.next() {
            if args.is(1, "CREATE") && args.is(at, "MKSTREAM") {
                options.makes_stream = true;
            } else if args.is(at, "ENTRIESREAD")
                && let Some(at) = rest.next()
            {
                options.entries_read = match args.number(at)? {
                    ..-1 => return Err("value for ENTRIESREAD must be positive or -1".into()),
                    count => count.try_into().ok(),
                };
            } else {
                return Err(subcommand_syntax_error(args));
            }
        }
        Ok(options)
    }

    /// The progress of a group that continues after `id`, or at the end of the stream.
    fn progress(&self, id: Option<Id>, metadata: Metadata) -> Progress {
        Progress {
            last_delivered_id: id.unwrap_or(metadata.last_id),
            entries_read: self.entries_read.map(|read| read.min(metadata.entries_added)),
        }
    }
}

fn create(args: &Args<'_>, database: &mut Database) -> Outcome {
    let (group, options) = (name(args, 3)?, Options::parse(args)?);
    change(database, args.at(2), |stream| {
        if !options.makes_stream && !stream.exists() {
            return Err(KEY_REQUIRED.into());
        }
        if args.len() > 8 {
            return Err(subcommand_syntax_error(args));
        }
        let id = (!args.is(4, "$")).then(|| Id::parse(args.at(4))).transpose()?;
        if stream.group(group).is_some() {
            return Err(Error::fixed(Code::BusyGroup, "Consumer Group name already exists"));
        }
        if !stream.exists() {
            stream.set_metadata(Metadata::default());
        }
        stream.set_group(group, options.progress(id, stream.metadata()));
        Ok(Reply::OK)
    })
}

/// Runs a subcommand whose stream and group must exist.
fn change_group(
    args: &Args<'_>,
    database: &mut Database,
    run: impl FnOnce(&mut Stream<&mut SortedMap>, &[u8]) -> Outcome,
) -> Outcome {
    let group = name(args, 3)?;
    change(database, args.at(2), |stream| match stream.group(group) {
        Some(_) => run(stream, group),
        None if stream.exists() => Err(no_group(args)),
        None => Err(KEY_REQUIRED.into()),
    })
}

fn set_id(args: &Args<'_>, database: &mut Database) -> Outcome {
    let options = Options::parse(args)?;
    change_group(args, database, |stream, group| {
        if args.len() > 7 {
            return Err(subcommand_syntax_error(args));
        }
        let id = (!args.is(4, "$")).then(|| Id::parse_bound(args.at(4), 0)).transpose()?;
        stream.set_group(group, options.progress(id, stream.metadata()));
        Ok(Reply::OK)
    })
}

fn destroy(args: &Args<'_>, database: &mut Database) -> Outcome {
    let group = name(args, 3)?;
    change(database, args.at(2), |stream| {
        if !stream.exists() {
            return Err(KEY_REQUIRED.into());
        }
        Ok(Reply::Integer(stream.remove_group(group).into()))
    })
}

fn create_consumer(args: &Args<'_>, database: &mut Database) -> Outcome {
    let (consumer, now_ms) = (name(args, 4)?, now_ms(database));
    change_group(args, database, |stream, group| {
        let is_new = stream.consumer(group, consumer).is_none();
        if is_new {
            stream.see_consumer(group, consumer, now_ms);
        }
        Ok(Reply::Integer(is_new.into()))
    })
}

fn delete_consumer(args: &Args<'_>, database: &mut Database) -> Outcome {
    let consumer = name(args, 4)?;
    change_group(args, database, |stream, group| {
        let mut budget = Budget::new(&stream.0.run);
        stream.remove_consumer(group, consumer, &mut budget).map(Reply::count)
    })
}

/// What the counters of groups are derived from. Redis leaves a counter unknown where deletions hide it, and clients see
/// that as null, so these rules are the same although positions could tell more.
#[derive(Clone, Copy, Debug)]
pub(super) struct Counters {
    pub metadata: Metadata,
    pub len: u64,
    /// The id of the first entry, or zero.
    pub first_id: Id,
}

impl Counters {
    pub fn of(stream: &Stream<impl Deref<Target = SortedMap>>) -> Counters {
        let first_id = stream.first_entry().map_or(Id::ZERO, |entry| entry.id);
        Counters { metadata: stream.metadata(), len: stream.len() as u64, first_id }
    }

    /// The progress of a group after it has delivered `id`.
    pub fn advance(&self, old: Progress, id: Id) -> Progress {
        let entries_read = match self.exact_count(old) {
            Some(read) if old.last_delivered_id >= self.first_id => Some(read.saturating_add(1)),
            _ if self.metadata.entries_added == 0 => old.entries_read,
            _ => self.added_up_to(id),
        };
        Progress { last_delivered_id: id, entries_read }
    }

    /// How many entries a group has not yet delivered, if that is known.
    pub fn lag(&self, progress: Progress) -> Option<i64> {
        let Metadata { entries_added, max_deleted_id, .. } = self.metadata;
        if entries_added == 0 || self.len == 0 {
            return Some(0);
        }
        if progress.last_delivered_id.max(max_deleted_id) < self.first_id {
            return Some(self.len.cast_signed());
        }
        let read = self.exact_count(progress).or_else(|| self.added_up_to(progress.last_delivered_id))?;
        Some(entries_added.wrapping_sub(read).cast_signed())
    }

    /// The counter of a group, unless an entry that it would still count was deleted.
    fn exact_count(&self, progress: Progress) -> Option<u64> {
        let deleted = self.metadata.max_deleted_id;
        progress.entries_read.filter(|_| deleted == Id::ZERO || deleted < progress.last_delivered_id)
    }

    /// How many entries were ever added up to `id`. In a stream with entries, that is known only at its ends.
    fn added_up_to(&self, id: Id) -> Option<u64> {
        let Metadata { last_id, max_deleted_id, entries_added } = self.metadata;
        if id > last_id || (id != Id::ZERO && id < max_deleted_id) {
            None
        } else if id == last_id {
            Some(entries_added)
        } else if max_deleted_id < self.first_id && id <= self.first_id {
            Some(entries_added.saturating_sub(self.len) + u64::from(id == self.first_id))
        } else {
            None
        }
    }
}
