//! The records of a serial keyspace without its journal, merged from its replicas as a restore would merge them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_commands::{Conditions, Database, Environment, Stored, check_pages};
use quorate_serial::{is_journal_key, is_part_key};
use quorate_types::{NodeId, Record, Timestamp, TruncationMark, Version};
use quorate_wire::Output;

use super::model::describe;
use super::workload::Program;
use crate::cluster::node_id;
use crate::run::context::Context;
use crate::run::undelete::Kept;

#[derive(Default)]
pub(super) struct Records {
    newest: BTreeMap<Bytes, Record>,
    truncated: Option<Version>,
}

/// All keys that have a value, and the state of any other.
#[derive(Debug)]
struct Complete(BTreeMap<Bytes, Stored>, Stored);

impl quorate_commands::Records for Complete {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        Some(self.0.get(key).unwrap_or(&self.1))
    }
}

impl Records {
    /// Those of all running nodes.
    pub fn of_cluster(cx: &Context<'_>) -> Records {
        let mut records = Records::default();
        cx.running().for_each(|k| records.add_node(cx, k));
        records
    }

    pub fn of_snapshots(Kept { mut records, mark }: Kept) -> Records {
        records.retain(|key, _| !is_journal_key(key));
        Records { newest: records, truncated: Some(TruncationMark(mark).version()) }
    }

    /// Adds the copies of which node `k`, which runs, is a replica.
    pub fn add_node(&mut self, cx: &Context<'_>, k: usize) {
        let (cluster, (space, keyspace)) = (&cx.cluster, cx.cluster.serial_keyspace());
        let marks = cluster.replica(k).shards().iter().filter_map(|it| it.store().truncation(keyspace));
        self.truncated = self.truncated.max(marks.map(TruncationMark::version).max());
        for key in cluster.invariants().journals.keys() {
            let is_replica = cluster.topology().is_held_by(cluster.bucket_of(space, key), node_id(k));
            if let Some(copy) = cluster.copy_in(space, k, key).filter(|_| is_replica)
                && self.newest.get(key).is_none_or(|known| known.version < copy.version)
            {
                self.newest.insert(key.clone(), copy);
            }
        }
    }

    /// J3. Returns when the next pages are to be freed.
    pub fn check_pages(&self) -> Result<Option<u64>, String> {
        let values = self.values();
        if let Some(part) = values.keys().find(|key| is_part_key(key)) {
            return Err(format!("the part {} of a large run is left over", part.escape_ascii()));
        }
        check_pages(&values)
    }

    /// The replies that [`Program::read_all`] gets from them. Nothing has expired, as for a runner whose clock is behind.
    pub fn read_all(&self) -> Vec<String> {
        let version = Version { timestamp: Timestamp(0), node: NodeId(0) };
        let conditions = Conditions {
            wall_ms: 0,
            value_bytes_max: u32::MAX,
            page_bytes: 1 << 10,
            version,
            flushed: Timestamp(0),
            allowance: None,
        };
        let mut database = Database::new(Arc::new(Complete(self.values(), Stored::default())), conditions);
        let program = Program::read_all();
        match database.run_program(&program.for_node(), &mut Environment::default()) {
            Output::Finished { replies, .. } => replies.iter().map(describe).collect(),
            failure => vec![format!("{failure:?}"); program.commands.len()],
        }
    }

    /// The records that have a value.
    pub fn values(&self) -> BTreeMap<Bytes, Stored> {
        let live =
            self.newest.iter().filter(|(_, it)| it.value.is_some() && Some(it.version) > self.truncated);
        let stored = |it: &Record| Stored {
            value: it.value.clone(),
            expires_at_ms: it.expiry.at_ms,
            version: Some(it.version),
        };
        live.map(|(key, record)| (key.clone(), stored(record))).collect()
    }
}
