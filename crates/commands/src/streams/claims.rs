//! `XCLAIM` and `XAUTOCLAIM`, which give pending entries to another consumer.

use quorate_wire::Reply;

use super::id::Id;
use super::layout::{Consumer, Delivery, Progress, Stream, first};
use super::{Budget, at_least_zero, change, existing_group, name, now_ms};
use crate::args::{Args, SYNTAX_ERROR};
use crate::collections::Outcome;
use crate::database::Database;
use crate::err;
use crate::error::Error;
use crate::tree::SortedMap;

/// The `COUNT` of `XAUTOCLAIM`, unless one is given.
const DEFAULT_COUNT: u64 = 100;
/// `XAUTOCLAIM` looks at this many pending entries for each that it may return.
const ATTEMPTS: u64 = 10;

/// One command while it goes through its entries.
#[derive(Debug, Default)]
struct Claim<'a> {
    group: &'a [u8],
    consumer: &'a [u8],
    now_ms: u64,
    min_idle_ms: u64,
    /// The time of delivery to record, if it is not now.
    at_ms: Option<u64>,
    /// The number of deliveries to record, if they are not counted on.
    count: Option<u64>,
    /// Whether it also takes entries that are not pending.
    is_forced: bool,
    returns_only_ids: bool,
    claimed: Vec<Reply>,
    /// The ids that were pending although their entries are deleted.
    deleted: Vec<Reply>,
    budget: Budget,
}

impl<'a> Claim<'a> {
    fn new(args: &Args<'a>, database: &Database) -> Result<Claim<'a>, Error> {
        let (group, consumer) = (name(args, 2)?, name(args, 3)?);
        let min_idle_ms = at_least_zero(number(args, 4, "min-idle-time")?);
        let (now_ms, budget) = (now_ms(database), Budget::new(&database.run));
        Ok(Claim { group, consumer, now_ms, min_idle_ms, budget, ..Claim::default() })
    }

    /// Parses the options of `XCLAIM` from argument `from` on, and returns its `LASTID`.
    fn parse_options(&mut self, args: &Args<'_>, from: usize) -> Result<Id, Error> {
        let (mut last_id, mut rest) = (Id::ZERO, from..args.len());
        while let Some(at) = rest.next() {
            let mut has_value = |word: &str| args.is(at, word) && rest.next().is_some();
            if args.is(at, "FORCE") {
                self.is_forced = true;
            } else if args.is(at, "JUSTID") {
                self.returns_only_ids = true;
            } else if has_value("IDLE") {
                let idle_ms = u64::try_from(number(args, at + 1, "IDLE option")?).ok();
                self.at_ms = idle_ms.and_then(|idle_ms| self.now_ms.checked_sub(idle_ms));
            } else if has_value("TIME") {
                let at_ms = u64::try_from(number(args, at + 1, "TIME option")?).ok();
                self.at_ms = at_ms.filter(|at_ms| *at_ms <= self.now_ms);
            } else if has_value("RETRYCOUNT") {
                self.count = number(args, at + 1, "RETRYCOUNT option")?.try_into().ok();
            } else if has_value("LASTID") {
                last_id = Id::parse(args.at(at + 1))?;
            } else {
                return Err(err!("Unrecognized XCLAIM option '{:.128}'", args.text(at)));
            }
        }
        Ok(last_id)
    }

    /// Claims the entry `id` if it has been idle for long enough.
    fn take(&mut self, stream: &mut Stream<&mut SortedMap>, id: Id) -> Result<(), Error> {
        let old = stream.delivery(self.group, id);
        let Some(entry) = stream.entry(id) else {
            if stream.remove_pending(self.group, id) {
                self.deleted.push(self.budget.admit(id.reply())?);
            }
            return Ok(());
        };
        let deliveries = match old {
            Some(old) if old.idle_ms(self.now_ms) >= self.min_idle_ms => old.count,
            None if self.is_forced => 1,
            _ => return Ok(()),
        };
        self.budget.charge(self.group.len() + self.consumer.len())?;
        self.claimed.push(self.budget.admit(if self.returns_only_ids {
            id.reply()
        } else {
            entry.reply()
        })?);
        let count = self.count.unwrap_or(deliveries.saturating_add((!self.returns_only_ids).into()));
        let at_ms = self.at_ms.unwrap_or(self.now_ms);
        stream.set_pending(self.group, id, Delivery { consumer: self.consumer, at_ms, count });
        Ok(())
    }

    fn note_consumer(&self, stream: &mut Stream<&mut SortedMap>) {
        if self.claimed.is_empty() {
            stream.see_consumer(self.group, self.consumer, self.now_ms);
        } else {
            let times = Consumer { seen_ms: self.now_ms, active_ms: Some(self.now_ms) };
            stream.set_consumer(self.group, self.consumer, times);
        }
    }
}

fn number(args: &Args<'_>, at: usize, what: &str) -> Result<i64, Error> {
    args.integer(at).ok_or_else(|| err!("Invalid {what} argument for {}", args.text(0).to_uppercase()))
}

/// `XCLAIM`.
pub(super) fn claim_named(args: &Args<'_>, database: &mut Database) -> Outcome {
    let group = existing_group(args, database)?;
    let mut claim = Claim::new(args, database)?;
    let ids: Vec<_> = args.skip(5).iter().map_while(|id| Id::parse(id).ok()).collect();
    let last_id = claim.parse_options(args, 5 + ids.len())?;
    change(database, args.at(1), |stream| {
        if let Some(old) = stream.group(group).filter(|old| old.last_delivered_id < last_id) {
            stream.set_group(group, Progress { last_delivered_id: last_id, ..old });
        }
        ids.into_iter().try_for_each(|id| claim.take(stream, id))?;
        claim.note_consumer(stream);
        Ok(Reply::Array(claim.claimed))
    })
}

/// `XAUTOCLAIM`.
pub(super) fn claim_idle(args: &Args<'_>, database: &mut Database) -> Outcome {
    let mut claim = Claim::new(args, database)?;
    let (start, mut count, mut rest) = (Id::parse_start(args.at(5))?, DEFAULT_COUNT, 6..args.len());
    while let Some(at) = rest.next() {
        if args.is(at, "COUNT") && rest.next().is_some() {
            let given = args.integer(at + 1).filter(|count| (1..=i64::MAX / 16).contains(count));
            count = given.ok_or("COUNT must be > 0")?.unsigned_abs();
        } else if args.is(at, "JUSTID") {
            claim.returns_only_ids = true;
        } else {
            return Err(SYNTAX_ERROR.into());
        }
    }
    existing_group(args, database)?;
    change(database, args.at(1), |stream| {
        let (ids, next) = candidates(stream, &claim, start, count);
        ids.into_iter().try_for_each(|id| claim.take(stream, id))?;
        claim.note_consumer(stream);
        Ok(Reply::Array(vec![next.reply(), Reply::Array(claim.claimed), Reply::Array(claim.deleted)]))
    })
}

/// Up to `count` pending entries from `start` on that are idle or deleted, and the id at which the next search begins.
fn candidates(stream: &Stream<&mut SortedMap>, claim: &Claim<'_>, start: Id, count: u64) -> (Vec<Id>, Id) {
    let (positions, mut ids) = (stream.pending_positions(claim.group, None, start..=Id::MAX), Vec::new());
    for (attempt, (id, delivery)) in
        (0..).zip(stream.pending(claim.group, first(positions, count * ATTEMPTS + 1)))
    {
        if attempt == count * ATTEMPTS || ids.len() as u64 == count {
            return (ids, id);
        }
        if delivery.idle_ms(claim.now_ms) >= claim.min_idle_ms || stream.entry(id).is_none() {
            ids.push(id);
        }
    }
    (ids, Id::ZERO)
}
