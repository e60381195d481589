//! The store under the storage suite of `openraft`, and under power cuts.

mod power_cuts;
mod state_machine;

use std::io::Cursor;

use openraft::StorageError;
use openraft::testing::{StoreBuilder, Suite};
use quorate_wal::{Options, StdIo};
use quorate_wal_raft::LogStore;
use tempfile::TempDir;

use state_machine::StateMachine;

openraft::declare_raft_types!(Types: D = String, R = ());

type Store = LogStore<Types>;
type Result<T> = std::result::Result<T, StorageError<u64>>;

struct OnDisk;

impl StoreBuilder<Types, Store, StateMachine, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, Store, StateMachine)> {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&Options::new(dir.path()).segment_bytes(4096), StdIo::shared()).unwrap();
        Ok((dir, store, StateMachine::default()))
    }
}

#[test]
fn the_store_passes_the_storage_suite_of_openraft() {
    Suite::test_all(OnDisk).unwrap();
}
