//! What a cursor contains, and its text. docs/internals/formats.md describes the bytes.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use quorate_membership::Topology;
use quorate_types::{DatacenterId, NodeId, Refusal, TruncationMark, value_hash};
use quorate_wire::{Position, ResetReason, WatchQuery};
use serde::{Deserialize, Serialize};

const FORMAT: u8 = 1;

/// The circumstances under which the events of a watch were made. If any of them changes, keys may disappear without a report,
/// or versions may fall.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Basis {
    /// A hash that changes with each restore and each forced topology.
    lineage: u64,
    datacenter: Option<DatacenterId>,
    pub(super) mark: Option<TruncationMark>,
}

impl Basis {
    pub(super) fn new(topology: &Topology, node: NodeId, mark: Option<TruncationMark>) -> Basis {
        let lineage = hash_of(&(topology.view().hash_seed, &topology.view().lineage));
        Basis { lineage, datacenter: topology.datacenter_of(node), mark }
    }

    /// Changes to `current`. Returns why the watch must be reset, if it must.
    pub(super) fn follow(&mut self, current: Basis) -> Option<ResetReason> {
        let old = std::mem::replace(self, current);
        if old.lineage != current.lineage {
            return Some(ResetReason::ClusterChanged);
        }
        self.mark = old.mark.max(current.mark);
        if old.datacenter != current.datacenter {
            return Some(ResetReason::OtherDatacenter);
        }
        (old.mark < current.mark).then_some(ResetReason::Truncated)
    }

    /// Takes the data centre of `node` if its own has been renamed to that. The nodes `former` were in it under its old name, and a
    /// member can't change its data centre.
    pub(super) fn follow_rename(
        &mut self,
        topology: &Topology,
        node: NodeId,
        mut former: impl Iterator<Item = NodeId>,
    ) {
        let own = topology.datacenter_of(node);
        let is_gone = |old| topology.datacenters().iter().all(|datacenter| datacenter.id != old);
        if self.datacenter.is_some_and(is_gone)
            && own.is_some()
            && former.next().is_some_and(|first| topology.datacenter_of(first) == own)
            && former.all(|other| topology.datacenter_of(other) == own)
        {
            self.datacenter = own;
        }
    }

    /// The same with the mark that a replica has.
    pub(super) fn with_mark(self, mark: Option<TruncationMark>) -> Basis {
        Basis { mark, ..self }
    }
}

/// The point from which any node can continue a watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cursor {
    pub(super) basis: Basis,
    /// The watcher has the events of all changes that arrived at each node up to its position.
    pub(super) positions: BTreeMap<NodeId, Position>,
}

impl Cursor {
    pub(super) fn encode(&self, query: &WatchQuery) -> String {
        let mut bytes = postcard::to_stdvec(&(FORMAT, hash_of_keys(query), self)).expect("a vector has room");
        bytes.extend(checksum(&bytes));
        URL_SAFE_NO_PAD.encode(bytes)
    }

    pub(super) fn decode(text: &str, query: &WatchQuery) -> Result<Cursor, Refusal> {
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| Refusal::CursorDamaged)?;
        let checked = bytes.split_last_chunk().filter(|(body, sum)| checksum(body) == **sum);
        match checked.map(|(body, _)| postcard::from_bytes::<(u8, u64, Cursor)>(body)) {
            Some(Ok((FORMAT, keys, cursor))) if keys == hash_of_keys(query) => Ok(cursor),
            Some(Ok((FORMAT, ..))) => Err(Refusal::CursorForeign),
            _ => Err(Refusal::CursorDamaged),
        }
    }
}

fn hash_of_keys(query: &WatchQuery) -> u64 {
    hash_of(&(query.keyspace, &query.filter))
}

fn hash_of(value: &impl Serialize) -> u64 {
    value_hash(&postcard::to_stdvec(value).expect("a vector has room"))
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    (value_hash(bytes) as u32).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use quorate_types::{KeyspaceId, Timestamp};
    use quorate_wire::WatchFilter;

    use super::*;

    const TEXT: &str = "AeTnlZTyoM_nIwEBAgEDAQQFBgfQ2dut";
    const BASIS: Basis =
        Basis { lineage: 1, datacenter: Some(DatacenterId(2)), mark: Some(TruncationMark(Timestamp(3))) };

    fn query() -> WatchQuery {
        WatchQuery { keyspace: KeyspaceId(9), filter: WatchFilter::Prefix("a".into()), wants_values: true }
    }

    #[test]
    fn the_text_of_a_cursor_is_frozen_and_any_damage_is_refused() {
        let cursor = Cursor {
            basis: BASIS,
            positions: [(NodeId(4), Position { disk: 5, checkpoint: 6, epoch: 7 })].into(),
        };
        assert_eq!(cursor.encode(&query()), TEXT);
        assert_eq!(Cursor::decode(TEXT, &WatchQuery { wants_values: false, ..query() }), Ok(cursor));
        for at in 0..TEXT.len() {
            let (before, after) = TEXT.split_at(at);
            let other = if after.starts_with('A') { 'B' } else { 'A' };
            for damaged in
                [before.to_owned(), format!("{before}{other}{}", &after[1..]), format!("{before}é{after}")]
            {
                assert_eq!(Cursor::decode(&damaged, &query()), Err(Refusal::CursorDamaged), "{damaged}");
            }
        }
    }

    #[test]
    fn a_cursor_of_other_keys_is_refused() {
        for other in [
            WatchQuery { keyspace: KeyspaceId(8), ..query() },
            WatchQuery { filter: WatchFilter::Key("a".into()), ..query() },
            WatchQuery { filter: WatchFilter::Prefix("ab".into()), ..query() },
        ] {
            assert_eq!(Cursor::decode(TEXT, &other), Err(Refusal::CursorForeign));
        }
    }

    #[test]
    fn each_change_of_the_basis_has_its_reason_and_only_another_lineage_lowers_the_mark() {
        let (unmarked, later) = (BASIS.with_mark(None), Some(TruncationMark(Timestamp(4))));
        for (current, reason, mark) in [
            (unmarked, None, BASIS.mark),
            (BASIS.with_mark(later), Some(ResetReason::Truncated), later),
            (
                Basis { datacenter: Some(DatacenterId(3)), ..unmarked },
                Some(ResetReason::OtherDatacenter),
                BASIS.mark,
            ),
            (Basis { lineage: 2, ..unmarked }, Some(ResetReason::ClusterChanged), None),
        ] {
            let mut basis = BASIS;
            assert_eq!((basis.follow(current), basis.mark), (reason, mark));
        }
    }
}
