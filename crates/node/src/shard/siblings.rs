//! Writes in keyspaces with siblings: each gets a dot, and is then stamped, sent and hinted as any other.
//!
//! Any node can issue a dot. A replica is preferred: it keeps the key's context short, and can check the limits.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{ClientWrite, IfBehind, Liveness, RecordPart};
use quorate_store::{Held, Store};
use quorate_types::limits::{SIBLINGS_MAX, SIBLINGS_WARN};
use quorate_types::{
    BucketId, CausalContext, Dot, KeyedRecord, KeyspaceId, NodeId, Now, RecordRef, Refusal, Sibling,
    Siblings, Token, TruncationMark,
};
use quorate_wire::{DotRequest, IssuedDot, PROTOCOL_CHANGES, PeerMessage, Purpose};

use super::Shard;
use super::requests::{PendingWrite, overloaded};
use super::route::RemoteRead;
use crate::config::ShardConfig;
use crate::dots::Dots;
use crate::effects::Effects;
use crate::outbound::{PendingRead, ReadKind};

/// How long a write waits for a replica's dot before this node issues one.
const DOT_WAIT: Duration = Duration::from_millis(250);

/// What a write has if it came with a context, or its keyspace has siblings.
#[derive(Debug, Default)]
pub(super) struct Causal {
    pub(super) context: CausalContext,
    pub(super) wants_context: bool,
    pub(super) dot: Option<Dot>,
}

impl Causal {
    /// Turns a write with a dot into one of siblings. Sessions allow for a dot that is `lag_max` older than its version.
    pub(super) fn encode(self, write: &mut ClientWrite, lag_max: Duration) {
        let Causal { mut context, wants_context, dot: Some(dot) } = self else { return };
        let (version, expires_at_ms) = (write.version, write.expires_at_ms);
        if Duration::from_millis(version.timestamp.wall_ms().saturating_sub(dot.at.wall_ms())) > lag_max {
            context.add_dot_of(version);
        }
        let values = write.value.take().map(|value| Sibling { version, dot, value, expires_at_ms });
        let record = Siblings { values: values.into_iter().collect(), context }.into_record(version);
        (write.value, write.part) =
            (record.value, RecordPart::Siblings { expiry: record.expiry, wants_context });
    }
}

/// The dots of a shard, and its writes that wait for those of other nodes.
#[derive(Debug)]
pub(super) struct SiblingWrites {
    pub(super) dots: Dots,
    pub(super) waiting: BTreeMap<u64, PendingWrite>,
    waiting_bytes: u64,
    last_number: u64,
    /// Those of `waiting` whose replica will not answer.
    pub(super) unanswered: Vec<u64>,
}

impl SiblingWrites {
    pub(super) fn new(config: &ShardConfig) -> SiblingWrites {
        let dots = Dots::new(config.node, config.generation);
        SiblingWrites {
            dots,
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            last_number: 0,
            unanswered: Vec::new(),
        }
    }
}

fn held(store: &Store, keyspace: KeyspaceId, token: Token, key: &[u8]) -> Siblings {
    let of = |held: Held<'_>| {
        // Only a value from before the keyspace had siblings can be on disk, and only its version matters here.
        let without_value = RecordRef { version: held.version(), value: Some(&[]), expiry: held.expiry() };
        Siblings::of(held.resident().unwrap_or(without_value))
    };
    store.held(keyspace, token, key).map(of).unwrap_or_default()
}

fn dot_request(PendingWrite { write, version, causal, .. }: &PendingWrite) -> DotRequest {
    DotRequest {
        keyspace: write.keyspace,
        key: write.key.clone(),
        context: causal.as_ref().map(|causal| causal.context.clone()).unwrap_or_default(),
        value_bytes: write.value.as_ref().map(|value| value.len() as u32),
        version: *version,
    }
}

impl Shard {
    #[inline]
    pub(super) fn has_siblings(&self, keyspace: KeyspaceId) -> bool {
        self.topology.has_siblings
            && self.topology.topology().keyspace(keyspace).is_some_and(|it| it.policy().has_siblings())
    }

    /// Gets the dot of a write. What can be refused is refused first: an unused dot leaves a gap in the key's context.
    pub(super) fn write_sibling(
        &mut self,
        now: Now,
        pending: PendingWrite,
        out: &mut Effects,
    ) -> Result<(), Refusal> {
        self.check_protocol("siblings")?;
        self.replica.check_disk(&mut self.counters, || pending.write.value.is_some())?;
        if pending.version.is_some_and(|version| version.node == NodeId(0)) {
            return Err(Refusal::Unsupported {
                what: "a retry with a version that no node has issued".to_owned(),
            });
        }
        self.check_clock(now)?;
        if !self.coordinator.admits_write(now, &self.peers, &pending.write, &mut self.scratch.effects) {
            return Ok(());
        }
        let (request, partition) = (dot_request(&pending), pending.write.token.partition());
        let Some(to) = self.remote_issuer(BucketId { keyspace: request.keyspace, partition }) else {
            let issued = self.issue_dot(now, request)?;
            return self.write_with_dot(now, pending, issued);
        };
        let (writes, limits) = (&mut self.siblings, &self.config.coordinator);
        if writes.waiting.len() >= limits.requests_max {
            return Err(overloaded("requests_max"));
        }
        if writes.waiting_bytes + pending.write.bytes() > limits.request_bytes_max {
            return Err(overloaded("request_bytes_max"));
        }
        writes.last_number += 1;
        writes.waiting_bytes += pending.write.bytes();
        let deadline = now.mono + DOT_WAIT.min(pending.write.deadline.since(now.mono) / 4);
        let sent = PendingRead { deadline, kind: ReadKind::Dot(writes.last_number) };
        writes.waiting.insert(writes.last_number, pending);
        let read = RemoteRead { to, partition, if_behind: IfBehind::Refuse, sent, trace: None };
        self.ask_remote(now, read, |id, _| PeerMessage::IssueDot { id, request: Box::new(request) }, out);
        Ok(())
    }

    /// The first live replica, unless this node is one.
    fn remote_issuer(&self, bucket: BucketId) -> Option<NodeId> {
        let replicas =
            Some(self.topology.topology().replicas(bucket)).filter(|all| !all.contains(&self.config.node))?;
        let is_linked = |node| self.links.speaking_to(node, bucket.partition, PROTOCOL_CHANGES).is_some();
        replicas.iter().copied().find(|node| self.peers.is_alive(*node) && is_linked(*node))
    }

    /// The answer of the replica that was asked for a dot.
    pub(super) fn on_dot(
        &mut self,
        now: Now,
        number: u64,
        result: Result<IssuedDot, Refusal>,
        out: &mut Effects,
    ) {
        let Some(pending) = self.siblings.waiting.remove(&number) else { return };
        self.siblings.waiting_bytes -= pending.write.bytes();
        self.record_if_dot_slow(now, &pending.write);
        let origin = pending.write.origin;
        let issued = match result {
            Err(why) if !why.is_too_many_siblings() => self.issue_dot(now, dot_request(&pending)),
            answer => answer,
        };
        if let Err(why) = issued.and_then(|issued| self.write_with_dot(now, pending, issued)) {
            self.refuse(origin, why, out);
        }
    }

    /// Continues the writes whose replica did not answer.
    pub(super) fn issue_unanswered_dots(&mut self, now: Now, out: &mut Effects) {
        for number in std::mem::take(&mut self.siblings.unanswered) {
            self.on_dot(now, number, Err(Refusal::Unreachable), out);
        }
    }

    fn write_with_dot(
        &mut self,
        now: Now,
        mut pending: PendingWrite,
        issued: IssuedDot,
    ) -> Result<(), Refusal> {
        pending.above = issued.context.version();
        let causal = pending.causal.get_or_insert_default();
        (causal.context, causal.dot) = (issued.context, Some(issued.dot));
        self.try_write(now, pending)
    }

    /// Issues a dot for this node's or a peer's write.
    pub(super) fn issue_dot(&mut self, now: Now, request: DotRequest) -> Result<IssuedDot, Refusal> {
        let DotRequest { keyspace, key, mut context, value_bytes, version } = request;
        let token = self.checked_key(&key)?;
        let n = self.topology.topology().keyspace(keyspace).ok_or(Refusal::UnknownKeyspace)?.policy().n;
        let [own, stood_in] =
            [keyspace, keyspace.for_stand_ins()].map(|id| held(&self.replica.store, id, token, &key));
        let values = || own.values.iter().chain(&stood_in.values);
        if let Some(first) = values().find(|sibling| Some(sibling.version) == version) {
            context.extend([first.dot.into()]);
            return Ok(IssuedDot { dot: first.dot, context });
        }
        context.merge(&own.context.version().map(CausalContext::from).unwrap_or_default());
        if self.clock_is_ahead(now).is_none() {
            context.extend(values().filter(|one| one.is_expired(now.wall_ms)).map(|one| one.dot.into()));
        }
        // A copy: the key may be a slice of a large frame.
        let key = (token, keyspace, Bytes::copy_from_slice(&key));
        if let Some(bytes) = value_bytes {
            let mut stored = own.context.clone();
            stored.merge(&stood_in.context);
            let kept = values().filter(|one| !context.contains(one.dot)).map(|one| one.value.len());
            let all: Vec<usize> = kept
                .chain(self.siblings.dots.unseen(&key, [&stored, &context]))
                .chain([bytes as usize])
                .collect();
            self.check_siblings(&all, n)?;
        }
        let mark = self.replica.store.truncation(keyspace).map(TruncationMark::version);
        let above = mark.max(context.version()).map(|version| version.timestamp).unwrap_or_default();
        let (dots, contexts) = (&mut self.siblings.dots, [&own.context, &context]);
        let range = match version {
            Some(version) => dots.issue_again(now.mono, (key, version), contexts, value_bytes),
            None => dots.issue(now, (key, above), contexts, value_bytes),
        };
        context.extend([range]);
        Ok(IssuedDot { dot: range.last(), context })
    }

    /// Checks the lengths of the values that a key would have. What `n` replicas accept apart must fit into one record.
    fn check_siblings(&mut self, lengths: &[usize], n: usize) -> Result<(), Refusal> {
        let bytes_max = self.config.limits.record_bytes_max / (n + 1);
        if lengths.len() > SIBLINGS_MAX {
            self.counters.limit_siblings += 1;
            return Err(Refusal::too_many_siblings("siblings_max", SIBLINGS_MAX));
        }
        if lengths.iter().sum::<usize>() > bytes_max {
            self.counters.limit_sibling_bytes += 1;
            return Err(Refusal::too_many_siblings("sibling_bytes_max", bytes_max));
        }
        self.counters.siblings_warned += u64::from(lengths.len() >= SIBLINGS_WARN);
        Ok(())
    }

    pub(super) fn expire_dots(&mut self, now: Now) {
        let store = &self.replica.store;
        self.siblings
            .dots
            .expire(now.mono, |(token, keyspace, key)| held(store, *keyspace, *token, key).context);
    }

    /// Whether a record with siblings is too late: it has a value from before the seal that this replica has not seen, or
    /// has purged. Unlike under last write wins, a newer record of the key does not make that harmless.
    pub(super) fn are_siblings_late(&self, write: &KeyedRecord, purpose: Purpose) -> bool {
        let (KeyedRecord { keyspace, token, key, record }, store) = (write, &self.replica.store);
        let (sealed, mark) = (store.sealed(*keyspace, token.partition()), store.truncation(*keyspace));
        if purpose != Purpose::Repair && record.version.timestamp > sealed {
            return false;
        }
        let (seen, incoming) = (held(store, *keyspace, *token, key).context, Siblings::of(record.view()));
        let visible = incoming.visible(sealed.wall_ms(), mark).values;
        store.is_sealed(*keyspace, *token, key, record.version)
            || visible.iter().any(|one| one.version.timestamp <= sealed && !seen.contains(one.dot))
    }
}
