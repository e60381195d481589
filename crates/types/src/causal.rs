//! The causal context: which writes of a key a client or a replica has seen.
//!
//! Under last write wins it is one version. With siblings it is also a set of *dots*, one for each write, kept as ranges.
//!
//! A read with a context asks replicas until their answers include it (`coordinator/read/session.rs`). A write with a context gets
//! a version above it (`node/requests/causal.rs`). With siblings, each write first gets its dot (`node/requests/siblings.rs`).
//!
//! Invariants:
//! - ranges are sorted, and those of one actor neither overlap nor touch;
//! - [`CausalContext::merge`] is commutative, associative and idempotent.
//!
//! Source: Malkhi and Terry, Concise Version Vectors in WinFS (2005), for version vectors with gaps.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Deserializer, Serialize};
use thiserror::Error;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::limits::PAST_RANGES_MAX;
use crate::{KeyspaceId, NodeId, Timestamp, Version};

/// The first byte of the text form. 1 is the HTTP interface's form of a version.
const FORMAT: u8 = 2;

/// An issuer of dots: one shard of a node, from its start to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Actor {
    /// The node.
    pub node: NodeId,
    /// Differs for each start, also on a wiped or restored disk.
    pub incarnation: u64,
}

impl Actor {
    /// The actor of records that were written under last write wins. Their timestamps are their dots.
    pub(crate) const LWW: Actor = Actor { node: NodeId(0), incarnation: 0 };
}

/// Identifies one write in a keyspace with siblings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    /// Who issued it.
    pub actor: Actor,
    /// Grows with each dot of the actor, of whichever key. Close to the time of the write.
    pub at: Timestamp,
}

/// All writes of a key whose dots one actor issued in a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DotRange {
    /// The actor.
    pub actor: Actor,
    /// The start, excluded.
    pub after: Timestamp,
    /// The end, included.
    pub through: Timestamp,
    /// How many writes of the key the actor's node had counted at the end. Only for display.
    pub counter: u64,
}

impl DotRange {
    /// The dot at its end.
    pub fn last(self) -> Dot {
        Dot { actor: self.actor, at: self.through }
    }

    pub(crate) fn contains(self, dot: Dot) -> bool {
        self.actor == dot.actor && self.after < dot.at && dot.at <= self.through
    }
}

impl From<Dot> for DotRange {
    fn from(Dot { actor, at }: Dot) -> DotRange {
        DotRange { actor, after: Timestamp(at.0.saturating_sub(1)), through: at, counter: 0 }
    }
}

/// What was seen of one key; the default is nothing. `Display` and `FromStr` give it an opaque, URL-safe text form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CausalContext {
    pub(crate) version: Option<Version>,
    /// A hash of keyspace and key, in the contexts that clients get with siblings.
    pub(crate) key_hash: Option<u32>,
    #[serde(deserialize_with = "sorted")]
    ranges: Vec<DotRange>,
    /// The end of the newest range that was pruned.
    pruned: Timestamp,
}

impl From<Version> for CausalContext {
    fn from(version: Version) -> CausalContext {
        CausalContext { version: Some(version), ..CausalContext::default() }
    }
}

impl CausalContext {
    /// The newest version that was seen.
    pub fn version(&self) -> Option<Version> {
        self.version
    }

    /// The vector clock: for each node the number of writes that it counted, ordered by node.
    pub fn clock(&self) -> Vec<(NodeId, u64)> {
        let mut clock = BTreeMap::new();
        for range in self.ranges.iter().filter(|range| range.counter > 0) {
            let counter = clock.entry(range.actor.node).or_default();
            *counter = range.counter.max(*counter);
        }
        clock.into_iter().collect()
    }

    /// Its dots.
    pub fn ranges(&self) -> &[DotRange] {
        &self.ranges
    }

    /// Dots up to this time may have been seen and forgotten.
    pub fn pruned(&self) -> Timestamp {
        self.pruned
    }

    /// Adds what `other` has seen of the same key.
    pub fn merge(&mut self, other: &CausalContext) {
        self.version = self.version.max(other.version);
        self.key_hash = self.key_hash.max(other.key_hash);
        self.pruned = self.pruned.max(other.pruned);
        self.extend(other.ranges.iter().copied());
    }

    /// Adds a dot with the time of `version`, which never has a value. A write needs one if its own dot is much older than
    /// its version: a session would take the write for removed by a truncation or purge between the two.
    pub fn add_dot_of(&mut self, version: Version) {
        let actor = Actor { node: NodeId(0), incarnation: version.node.0.into() };
        self.extend([Dot { actor, at: version.timestamp }.into()]);
    }

    /// Whether the write with this dot was seen.
    pub fn contains(&self, dot: Dot) -> bool {
        self.range_of(dot).is_some()
    }

    /// Whether it has all dots of `other` that are later than `since`.
    pub fn covers(&self, other: &CausalContext, since: Timestamp) -> bool {
        let mut needed =
            other.ranges.iter().filter(|range| range.actor != Actor::LWW && range.through > since);
        needed.all(|range| self.range_of(range.last()).is_some_and(|own| own.after <= range.after.max(since)))
    }

    /// Marks it as the context of this key: its ranges would replace unseen values of another one.
    pub fn set_key(&mut self, keyspace: KeyspaceId, key: &[u8]) {
        self.key_hash = Some(key_hash(keyspace, key));
    }

    /// Whether it comes from a keyspace with siblings.
    pub fn is_of_siblings(&self) -> bool {
        self.key_hash.is_some()
    }

    /// Whether it may be sent with this key. A version alone suits every key.
    pub fn is_of(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        self.key_hash.map_or(self.ranges.is_empty(), |hash| hash == key_hash(keyspace, key))
    }

    /// Forgets the oldest ranges without a value, beyond [`PAST_RANGES_MAX`].
    pub(crate) fn prune(&mut self, has_value: impl Fn(DotRange) -> bool) {
        if self.ranges.len() <= PAST_RANGES_MAX {
            return;
        }
        let mut past: Vec<_> = self.ranges.extract_if(.., |range| !has_value(*range)).collect();
        past.sort_unstable_by_key(|range| (range.through, range.actor));
        let kept = past.split_off(past.len().saturating_sub(PAST_RANGES_MAX));
        self.pruned = past.last().map_or(self.pruned, |newest| newest.through.max(self.pruned));
        self.extend(kept);
    }

    /// Takes out one dot, which may split its range.
    pub(crate) fn remove(&mut self, dot: Dot) {
        let Some(range) = self.range_of(dot) else { return };
        self.ranges.retain(|other| *other != range);
        self.extend([
            DotRange { through: Timestamp(dot.at.0 - 1), ..range },
            DotRange { after: dot.at, ..range },
        ]);
    }

    fn range_of(&self, dot: Dot) -> Option<DotRange> {
        let at = self.ranges.partition_point(|range| range.last() < dot);
        self.ranges.get(at).copied().filter(|range| range.contains(dot))
    }
}

impl Extend<DotRange> for CausalContext {
    fn extend<I: IntoIterator<Item = DotRange>>(&mut self, ranges: I) {
        self.ranges.extend(ranges.into_iter().filter(|range| range.after < range.through));
        self.ranges.sort_unstable();
        self.ranges.dedup_by(|next, kept| {
            let touches = next.actor == kept.actor && next.after <= kept.through;
            if touches {
                (kept.through, kept.counter) =
                    (kept.through.max(next.through), kept.counter.max(next.counter));
            }
            touches
        });
    }
}

fn sorted<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<DotRange>, D::Error> {
    let mut context = CausalContext::default();
    context.extend(Vec::deserialize(deserializer)?);
    Ok(context.ranges)
}

fn key_hash(keyspace: KeyspaceId, key: &[u8]) -> u32 {
    xxh3_64_with_seed(key, u64::from(keyspace.0)) as u32
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    (xxh3_64(bytes) as u32).to_le_bytes()
}

impl fmt::Display for CausalContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = postcard::to_extend(self, vec![FORMAT]).map_err(|_| fmt::Error)?;
        bytes.extend(checksum(&bytes));
        f.write_str(&URL_SAFE_NO_PAD.encode(bytes))
    }
}

/// A text that is no [`CausalContext`].
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("invalid context: send it exactly as it was received, or read the key again")]
pub struct ContextInvalid;

impl FromStr for CausalContext {
    type Err = ContextInvalid;

    fn from_str(text: &str) -> Result<CausalContext, ContextInvalid> {
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| ContextInvalid)?;
        match bytes.split_last_chunk() {
            Some((checked @ [FORMAT, body @ ..], sum)) if checksum(checked) == *sum => {
                postcard::from_bytes(body).map_err(|_| ContextInvalid)
            }
            _ => Err(ContextInvalid),
        }
    }
}
