//! Answers this shard's part of a page of a range.
//!
//! The coordinator counts the answer for every partition that this shard holds in the coordinator's topology. So the shard refuses
//! unless it can answer for all of them, and it checks that again after each wait.

use quorate_coordinator::{PageHandle, PageReply};
use quorate_membership::Placement;
use quorate_store::{Access, ListedValues, RangeBounds};
use quorate_types::intent::decision_key_prefix;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{BucketId, PARTITIONS, Refusal, rarely};
use quorate_wire::{Completeness, IfBehind, PageResult, PeerMessage, RangeAsk, RangePage, RangeValues};

use super::{DelayedRead, Reader, Waiting, unreadable};
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, Recipient};
use crate::event::LinkId;
use crate::outcome::Outcome;
use crate::replica::further::values_of_listed_keys;
use crate::topology::ShardTopology;

/// The most keys that a page examines in one copy of the keyspace beyond its live ones. Each shard has its share of them.
const DEAD_KEYS_MAX: usize = 4_096;
/// The smallest such share.
const DEAD_KEYS_MIN: usize = 64;
/// A shard may return this many times its even share of the bytes of a page.
const SHARE_FACTOR: usize = 2;
/// The smallest such share.
const SHARE_BYTES_MIN: usize = 64 << 10;

/// The coordinator that has asked for a range.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RangeAsker {
    /// That of another node, under this request id on this link.
    Link(LinkId, u64),
    /// That of a shard of this node, possibly this one.
    Shard(usize, PageHandle),
}

impl Reader<'_> {
    pub(crate) fn read_range(&mut self, cx: &mut Context, asker: RangeAsker, ask: Box<RangeAsk>) {
        if self.must_wait(cx, ask.keyspace) {
            return self.reads.held_back.push(DelayedRead::Range(asker, ask));
        }
        let result = match self.range_page(cx, &ask) {
            Ok(Access::Ready(page)) => PageResult::Range(Box::new(page)),
            Ok(Access::Pending(ticket)) => {
                return self.reads.wait_for(ticket, Waiting::Read(DelayedRead::Range(asker, ask)));
            }
            Err(why) => PageResult::Refused(why),
        };
        match asker {
            RangeAsker::Link(link, id) => cx.out.sends.push((link, PeerMessage::PageReply { id, result })),
            RangeAsker::Shard(shard, handle) if shard == cx.config.shard => {
                cx.emit(Outcome::Page(PageReply { from: cx.config.node, handle, result }));
            }
            RangeAsker::Shard(shard, handle) => {
                let message = CrossShardMessage::RangePage(handle, Box::new(result));
                cx.out.cross_shard.push((Recipient::Shard(shard), message));
            }
        }
    }

    fn range_page(&mut self, cx: &mut Context, ask: &RangeAsk) -> Result<Access<RangePage>, Refusal> {
        let keyspace = checked_placement(cx.topology, ask)?;
        if !self.store.is_all_indexed(ask.keyspace) {
            return Err(Refusal::Indexing);
        }
        let completeness = self.completeness(cx, keyspace)?;
        self.reads.check_room(cx.counters)?;
        // The internal keys are next to each other, so a range skips them at no cost, and none becomes its cursor.
        let internal =
            if keyspace.spec().is_serial() { RESERVED_KEY_PREFIX.to_vec() } else { decision_key_prefix() };
        let parts = &ask.range.around_prefix(&internal);
        // A copy that has moved away gets no deletions, and may outlive their tombstones.
        let is_held = |partition| keyspace.is_held_by(partition, cx.config.node);
        let records = match self.store.get_page_of_range(ask.keyspace, parts, bounds(cx, ask), is_held) {
            Access::Ready(records) => records.map_err(|_| unreadable(cx.counters))?,
            Access::Pending(ticket) => return Ok(Access::Pending(ticket)),
        };
        cx.counters.range_keys_examined += records.examined as u64;
        Ok(Access::Ready(RangePage {
            entries: records.entries,
            next: records.next,
            has_values: ask.values != RangeValues::Omitted && !records.is_value_omitted,
            mark: self.store.truncation(ask.keyspace),
            completeness,
            shards: cx.config.shards as u16,
        }))
    }

    /// That of the least complete partition. An outdated one may have deleted keys, so it must not be read at all.
    fn completeness(&self, cx: &Context, keyspace: Placement) -> Result<Completeness, Refusal> {
        let mut least = Completeness::Complete;
        if cx.topology.are_all_readable() {
            return Ok(least);
        }
        for partition in cx.topology.partitions() {
            let bucket = BucketId { keyspace: keyspace.id(), partition };
            if cx.topology.check_read(bucket, IfBehind::Refuse).is_err()
                && keyspace.is_held_by(partition, cx.config.node)
            {
                cx.topology.check_read(bucket, IfBehind::Answer).map_err(|_| Refusal::CatchingUp)?;
                let is_local = self.answers_locally(cx, bucket);
                least = least.min(if is_local { Completeness::Local } else { Completeness::Incomplete });
            }
        }
        Ok(least)
    }
}

/// The keyspace, if no partition of this shard has changed since the sender's topology. A later topology than the shard's own may
/// give it a partition of which it knows nothing.
fn checked_placement<'a>(topology: &'a ShardTopology, ask: &RangeAsk) -> Result<Placement<'a>, Refusal> {
    let current = topology.current();
    let is_unchanged = |keyspace: &Placement| {
        let epoch = current.epoch_of(ask.tag).filter(|epoch| *epoch <= current.epoch());
        ask.tag == current.tag()
            || topology.partitions().all(|partition| Some(keyspace.changed(partition)) <= epoch)
    };
    let keyspace = current.keyspace(ask.keyspace).filter(is_unchanged);
    keyspace.ok_or(Refusal::RingMismatch { theirs: ask.tag, ours: current.tag() })
}

/// This shard's share of the page.
fn bounds(cx: &Context, ask: &RangeAsk) -> RangeBounds {
    let config = &cx.config.coordinator;
    let (limit, page_bytes) =
        (ask.limit.min(config.page_entries_max) as usize, ask.bytes_max.min(config.page_bytes_max) as usize);
    let (held, all) = (usize::from(ask.partitions_held).min(PARTITIONS), PARTITIONS * cx.config.shards);
    // The number of a page's keys in one shard is binomial. With three standard deviations to spare, few pages end early.
    let mean = (limit * held).div_ceil(all);
    let live_max = limit.min(mean + (9 * mean * (all - held) / all).isqrt() + 2);
    let mut examined_max = live_max + (DEAD_KEYS_MAX * held / all).max(DEAD_KEYS_MIN);
    let mut bytes_max = (SHARE_FACTOR * page_bytes * held / all).max(SHARE_BYTES_MIN).min(page_bytes);
    if rarely!("range.small_page") {
        (examined_max, bytes_max) = (3, 100);
    }
    let may_omit = ask.values == RangeValues::WithinShare && bytes_max < page_bytes;
    RangeBounds {
        live_max,
        wall_ms: cx.now.wall_ms,
        examined_max,
        bytes_max,
        first_bytes_max: if may_omit { bytes_max } else { usize::MAX },
        values: match ask.values {
            RangeValues::Omitted => values_of_listed_keys(cx, ask.keyspace),
            RangeValues::WithinShare | RangeValues::Always => ListedValues::All,
        },
    }
}
