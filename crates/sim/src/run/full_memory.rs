//! The way out of full memory, judged only by the replies that a client gets.
//!
//! After all other checks, the members get different limits, one of them may go down, and new keys fill the others. Full memory
//! must not leave a write undecided, and no refused key may be read later. Then the operator gives the data up, and every member
//! must take new keys again under the same limit.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Level, ReadOutcome, Refusal, WriteOutcome};
use quorate_wire::{Failure, RequestBody, ResponseBody};

use super::full_disks::{Client, FILLER};
use crate::cluster::{Cluster, Remedy, put_body};

/// The least room of a shard, and how much more each next member has.
const ROOM_BYTES: usize = 16_000;
const ROOM_STEP_BYTES: usize = 3_000;
const KEY_BYTES: usize = 400;
/// The keys are written until so many were refused.
const REFUSALS: usize = 20;
const KEYS_MAX: usize = 20_000;
/// Enough for all replicas to apply a write and report their room.
const BETWEEN_WRITES: Duration = Duration::from_millis(50);
/// Enough for links to come up or go down, and for hints to be delivered.
const SETTLE: Duration = Duration::from_secs(5);

pub(super) fn fill_and_recover(cluster: &mut Cluster, remedy: Remedy, seed: usize) -> Result<(), String> {
    let client = &mut Client::new(cluster);
    client.create_keyspaces()?;
    let mut running = client.members.clone();
    client.cluster.run_for(SETTLE);
    for &k in &running {
        let used = client.cluster.replica(k).shards().iter().map(|shard| shard.fullness().key_bytes).max();
        let limit = used.unwrap_or(0) as usize / 4 * 5 + ROOM_BYTES + k * ROOM_STEP_BYTES;
        client.cluster.set_index_bytes_max(k, Some(limit));
    }
    let down =
        (running.len() > 2 && seed.is_multiple_of(2)).then(|| running.remove(seed / 2 % running.len()));
    if let Some(k) = down {
        client.cluster.kill(k);
    }
    client.cluster.run_for(SETTLE);
    let (accepted, refused) = fill(client, &running)?;
    if let Some(k) = down {
        client.cluster.restart(k);
    }
    client.cluster.run_for(SETTLE);
    for key in refused {
        let get = RequestBody::Get { keyspace: KeyspaceId::of_name(FILLER), key, level: Some(Level::All) };
        client.repeat("the check that a refused key is absent", running[0], &get, |reply| {
            matches!(reply, ResponseBody::Read(ReadOutcome::NotFound { .. }))
        })?;
    }
    client.recover(remedy, running[0], accepted.into_iter())
}

/// Writes new keys through the `running` members. Returns those that may exist, and those that were refused for memory.
fn fill(client: &mut Client<'_>, running: &[usize]) -> Result<(Vec<Bytes>, Vec<Bytes>), String> {
    let (mut accepted, mut refused) = (Vec::new(), Vec::new());
    for (number, &k) in (0..KEYS_MAX).zip(running.iter().cycle()) {
        let key = Bytes::from(format!("{number:0KEY_BYTES$}"));
        let put = put_body(KeyspaceId::of_name(FILLER), key.clone(), "v".into(), Level::Quorum);
        let request = client.cluster.request(put);
        let response = client.cluster.ask(k, request);
        let mut refusals = response.receipt.iter().flat_map(|it| &it.refused);
        let is_full = refusals.any(|(_, why)| matches!(why, Refusal::MemoryFull));
        match response.body {
            ResponseBody::Failed(_, Failure::Refused(Refusal::MemoryFull)) => {
                refused.push(key);
            }
            // Rare branches close links, and that makes a write indeterminate too.
            ResponseBody::Write(WriteOutcome::Indeterminate { .. })
                if is_full && !client.cluster.spec().tuning.rare_branches =>
            {
                let receipt = response.receipt;
                return Err(format!("a new key through n{k} is neither written nor refused: {receipt:?}"));
            }
            _ => accepted.push(key),
        }
        if refused.len() == REFUSALS {
            return Ok((accepted, refused));
        }
        client.cluster.run_for(BETWEEN_WRITES);
    }
    Err(format!("only {} of {KEYS_MAX} new keys were refused", refused.len()))
}
