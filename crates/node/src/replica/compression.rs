//! Makes the store follow the option `memory_compression` of each keyspace.

use quorate_membership::Topology;
use quorate_store::Store;
use quorate_types::{Compression, rarely};

/// Whether the values in memory have the form that the topology asks for.
#[derive(Debug, Default)]
pub(super) struct MemoryCompression {
    is_converted: bool,
    /// Set only by the simulator, which thereby switches the option on single shards at any time.
    is_inverted: bool,
}

impl MemoryCompression {
    pub(super) fn on_new_epoch(&mut self) {
        self.is_converted = false;
    }

    pub(super) fn run_periodic(&mut self) {
        if rarely!("store.compression") {
            (self.is_converted, self.is_inverted) = (false, !self.is_inverted);
        }
    }

    /// Converts some values if the option has changed. Returns whether more may be left.
    pub(super) fn convert(&mut self, topology: &Topology, store: &mut Store) -> bool {
        if !self.is_converted {
            let compressed = topology.keyspaces().filter_map(|keyspace| {
                let is_on = keyspace.policy().memory_compression == Compression::Lz4;
                (is_on != self.is_inverted).then_some(keyspace.id())
            });
            store.set_compressed(&compressed.collect::<Vec<_>>());
            self.is_converted = !store.convert_values();
        }
        !self.is_converted
    }
}
