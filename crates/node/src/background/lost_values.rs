//! Copies the values that this replica can't read from its disk from the other replicas.
//!
//! Anti-entropy does not notice such a loss, because digests come from memory. For example, a block of a run fails its
//! checksum, and reads of the keys in it are refused here. This job reads each of these keys from all other replicas, and
//! stores the value again.
//!
//! Invariants:
//! - a value is taken only if it has the hash that the own record names;
//! - the record is given up only if its value is corrupt and every other replica has answered with an older one or none. Without
//!   other replicas it stays, and reads of it are refused, until an operator gives it up;
//! - a newer record of another replica is never stored from here. While an open promise keeps it out, promises are answered with
//!   it: else no round might get a majority;
//! - lost siblings take no write, so the other replicas move on. They are replaced by the merge of all other copies, which has
//!   every write that this replica has acknowledged together with another.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use quorate_store::{Held, LostValue};
use quorate_types::{Mono, NodeId, Record, Refusal, Version};
use quorate_wire::{ChainedRecord, FullIf, PeerMessage, ReadResult};

use super::Job;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::outcome::JobResult;
use crate::peers::{Peers, RemoteRead};
use crate::replica::LocalReplica;
use crate::replica::damage::{LOST_BYTES_MAX, LOST_VALUES_MAX};
use crate::topology::ShardTopology;
use crate::waiter::{PendingRead, ReadKind};

const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// The values that are being asked for.
#[derive(Debug, Default)]
pub(crate) struct LostValueFetches {
    open: BTreeMap<u32, ValueFetch>,
    last_number: u32,
    last: Option<LostValue>,
}

#[derive(Debug)]
struct ValueFetch {
    lost: LostValue,
    version: Version,
    unanswered: usize,
    /// Whether all answers so far were older.
    are_all_older: bool,
    /// If the lost record has siblings: the answers so far.
    siblings: Option<OtherSiblings>,
}

#[derive(Debug)]
struct OtherSiblings {
    merged: Option<Record>,
    /// Whether each other replica has sent its record, or can't read it either.
    is_complete: bool,
}

impl Job for LostValueFetches {
    fn new(_: &ShardConfig, _: &ShardTopology) -> LostValueFetches {
        LostValueFetches::default()
    }

    fn next_timer(&self, _: &ShardTopology, _: &Peers, _: &LocalReplica) -> Option<Mono> {
        None
    }

    /// Rewrites a damaged bucket, and asks for the next lost values.
    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        replica.damage.check(&mut replica.storage);
        let store = replica.store();
        if !self.open.is_empty() {
            return;
        }
        let after = self.last.take().map_or(Bound::Unbounded, Bound::Excluded);
        let (next, mut bytes) =
            (store.lost_values().range((after, Bound::Unbounded)).take(LOST_VALUES_MAX), 0);
        let loaded = next.filter(|(lost, _)| store.is_loaded(lost.token.partition()));
        let held =
            loaded.filter_map(|(lost, _)| Some((lost, store.held(lost.keyspace, lost.token, &lost.key)?)));
        let fitting = held.take_while(|(_, held)| {
            bytes += held.value_bytes();
            bytes - held.value_bytes() < LOST_BYTES_MAX
        });
        for (lost, held) in fitting {
            self.last = Some(lost.clone());
            self.ask_for_value(cx, lost.clone(), held);
        }
    }

    fn on_result(&mut self, _: &mut Context, _: &mut LocalReplica, result: &JobResult) {
        if let JobResult::Unanswered(ReadKind::LostValue(number)) = result {
            self.on_unanswered(*number);
        }
    }
}

impl LostValueFetches {
    fn on_unanswered(&mut self, number: u32) {
        if let Some(siblings) = self.open.get_mut(&number).and_then(|fetch| fetch.siblings.as_mut()) {
            siblings.is_complete = false;
        }
        self.on_answered(number, |_| false);
    }

    /// `is_older`: whether the other replica lacks this version and all newer ones. Returns the fetch if that was its last answer.
    fn on_answered(&mut self, number: u32, is_older: impl FnOnce(Version) -> bool) -> Option<ValueFetch> {
        let fetch = self.open.get_mut(&number)?;
        fetch.are_all_older &= is_older(fetch.version);
        fetch.unanswered -= 1;
        (fetch.unanswered == 0).then(|| self.open.remove(&number))?
    }

    fn ask_for_value(&mut self, cx: &mut Context, lost: LostValue, held: Held<'_>) {
        let (topology, partition) = (cx.topology.current(), lost.token.partition());
        let Some(placement) = topology.keyspace(lost.keyspace) else { return };
        let others = placement.replica_sets(partition).replicas();
        let others: Vec<NodeId> =
            others.filter(|node| *node != cx.config.node && !topology.is_lost(*node)).collect();
        if others.is_empty() {
            return;
        }
        let (keyspace, key) = (lost.keyspace, lost.key.clone());
        self.last_number = self.last_number.wrapping_add(1);
        let sent =
            PendingRead { deadline: cx.now.mono + ANSWER_WAIT, kind: ReadKind::LostValue(self.last_number) };
        // An absent replica is not asked, but it may have the value.
        let are_all_older = !cx.awaits_one_of(placement.replicas(partition));
        let siblings =
            held.has_siblings().then_some(OtherSiblings { merged: None, is_complete: are_all_older });
        let fetch =
            ValueFetch { lost, version: held.version(), unanswered: others.len(), are_all_older, siblings };
        self.open.insert(self.last_number, fetch);
        for to in others {
            let (key, full, time_left_ms) = (key.clone(), FullIf::Always, ANSWER_WAIT.as_millis() as u32);
            // An incomplete replica may be unable to catch up until this value is restored or given up.
            let read = RemoteRead {
                to,
                partition,
                if_behind: cx.topology.accepting_incomplete(to),
                sent,
                trace: None,
            };
            let message =
                |id, ring_hash| PeerMessage::Read { id, ring_hash, keyspace, key, full, time_left_ms };
            if !cx.peers.ask(read, message, cx.out) {
                self.on_unanswered(self.last_number);
            }
        }
    }

    /// Another replica's answer. A newer record is left to anti-entropy, or to the round that ends an open promise.
    pub(crate) fn on_answer(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        number: u32,
        result: ReadResult,
    ) {
        let answer = match result {
            ReadResult::Record(record) => Some(ChainedRecord { record, chain: None }),
            ReadResult::Chained(chained) => Some(*chained),
            ReadResult::Refused(Refusal::ValueUnreadable) => None,
            _ => return self.on_unanswered(number),
        };
        let theirs = answer.as_ref().map(|answer| answer.record.as_ref().map(|record| record.version));
        if let Some((fetch, answer)) = self.open.get_mut(&number).zip(answer) {
            if let Some((OtherSiblings { merged, .. }, record)) =
                fetch.siblings.as_mut().zip(answer.record.as_ref())
            {
                merged.get_or_insert_with(|| record.clone()).merge(record);
            }
            replica.damage.restore(&mut replica.storage, cx.counters, &fetch.lost, fetch.version, answer);
        }
        let ended = self.on_answered(number, |ours| theirs.is_some_and(|theirs| theirs < Some(ours)));
        let Some(ValueFetch { lost, version, are_all_older, siblings, .. }) = ended else { return };
        let held = replica.store().held(lost.keyspace, lost.token, &lost.key);
        if held.is_none_or(|held| held.version() != version) || cx.topology.is_only_copy(&lost) {
            return;
        }
        match siblings {
            Some(OtherSiblings { merged, is_complete: true }) if merged.is_some() || !are_all_older => {
                replica.damage.restore_siblings(&mut replica.storage, cx, lost, merged.as_ref());
            }
            _ if are_all_older => _ = replica.storage.give_up_value(cx.counters, &lost),
            _ => {}
        }
    }
}
