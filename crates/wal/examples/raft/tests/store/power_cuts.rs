//! After a power cut, the store has all that it acknowledged. Of an interrupted append it has a prefix, and of any other
//! interrupted call all or nothing.

use std::sync::Arc;

use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::testing::log_id;
use openraft::{Entry, EntryPayload, LogId, RaftLogReader, Vote};
use quorate_wal::testkit::{SimIo, SplitMix};
use quorate_wal::{Maintenance, Options};

use crate::{Store, Types};

#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    vote: Option<Vote<u64>>,
    committed: Option<LogId<u64>>,
    purged: Option<LogId<u64>>,
    entries: Vec<LogId<u64>>,
}

fn open(disk: &SimIo) -> Store {
    let options =
        Options::new("/raft").segment_bytes(4096).staged_bytes_max(2000).maintenance(Maintenance::Inline);
    Store::open(&options, Arc::new(disk.clone())).unwrap()
}

fn entry(log_id: LogId<u64>) -> Entry<Types> {
    Entry { log_id, payload: EntryPayload::Normal(log_id.to_string().repeat(40)) }
}

async fn contents(store: &mut Store) -> Model {
    let (state, found) = (store.get_log_state().await.unwrap(), store.try_get_log_entries(..).await.unwrap());
    assert!(found.iter().all(|found| *found == entry(found.log_id)));
    let entries: Vec<_> = found.iter().map(|entry| entry.log_id).collect();
    assert_eq!(state.last_log_id, entries.last().copied().or(state.last_purged_log_id));
    let (vote, committed) = (store.read_vote().await.unwrap(), store.read_committed().await.unwrap());
    Model { vote, committed, purged: state.last_purged_log_id, entries }
}

/// Makes a random call, and adds the states that it passes to `states`. Returns whether it was acknowledged.
async fn call(store: &mut Store, states: &mut Vec<Model>, chance: &mut SplitMix, term: u64) -> bool {
    let mut model = states[0].clone();
    let next = model.entries.last().or(model.purged.as_ref()).map_or(0, |id| id.index + 1);
    let at = usize::try_from(chance.below(model.entries.len() as u64 + 1)).unwrap();
    // Beyond the last entry, a purge is that after a snapshot from the leader.
    let id = model.entries.get(at).copied().unwrap_or(log_id(term, 1, next + 3));
    let result = match chance.below(12) {
        0 => store.save_vote(model.vote.insert(Vote::new(term, 1))).await,
        1 => store.save_committed(Some(*model.committed.insert(id))).await,
        2 | 3 => {
            model.entries.truncate(at);
            store.truncate(id).await
        }
        4 | 5 => {
            model.entries.retain(|kept| kept.index > id.index);
            store.purge(*model.purged.insert(id)).await
        }
        _ => {
            let ids = (next..=next + chance.below(6)).map(|index| log_id(term, 1, index));
            for id in ids.clone() {
                model.entries.push(id);
                states.push(model.clone());
            }
            store.blocking_append(ids.map(entry)).await
        }
    };
    states.push(model);
    result.is_ok()
}

#[tokio::test]
async fn every_state_after_a_power_cut_has_what_was_acknowledged() {
    for seed in 0..10 {
        let (disk, mut chance, mut terms) = (SimIo::new(seed), SplitMix::new(seed), 1..);
        let mut states = vec![Model::default()];
        for operations in 1..=60 {
            let mut store = open(&disk);
            let found = contents(&mut store).await;
            assert!(states.contains(&found), "seed {seed}: {found:?} is not among {states:?}");
            states = vec![found];
            disk.cut_power_after(operations);
            while call(&mut store, &mut states, &mut chance, terms.next().unwrap()).await {
                states.drain(..states.len() - 1);
            }
            drop(store);
            assert!(disk.is_powered_off(), "seed {seed}: a call failed on a sound disk");
            for left in disk.crash_states(3) {
                let found = contents(&mut open(&left)).await;
                assert!(states.contains(&found), "seed {seed}: {found:?} is not among {states:?}");
            }
            disk.cut_power();
        }
        assert!(disk.paths().len() < 40, "seed {seed}: purged segments were not recycled");
    }
}

#[tokio::test]
async fn a_purge_of_everything_keeps_the_vote_and_brings_no_superseded_entry_back() {
    let disk = SimIo::new(1);
    let (mut store, vote, purged) = (open(&disk), Vote::new(2, 1), log_id(2, 1, 30));
    store.save_vote(&vote).await.unwrap();
    store.blocking_append((0..40).map(|index| entry(log_id(1, 1, index)))).await.unwrap();
    store.truncate(log_id(1, 1, 30)).await.unwrap();
    store.blocking_append([entry(purged)]).await.unwrap();
    store.purge(purged).await.unwrap();
    store.close().unwrap();
    assert_eq!(disk.contents("/raft/0000000001.seg"), None);
    let expected = Model { vote: Some(vote), purged: Some(purged), ..Model::default() };
    for _ in 0..3 {
        assert_eq!(contents(&mut open(&disk)).await, expected);
    }
}
