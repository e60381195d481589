//! A replica: a task that accepts one connection, and answers its writes and reads from its storage.
//!
//! This miniature trusts every message. The real replica is `crates/node/src/replica`, which also checks ownership, deadlines,
//! limits and clocks, and refuses a write if it has a newer record.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_ring::Ring;
use quorate_transport::{Listener, Transport, handshake};
use quorate_types::{NodeId, Record, SessionId};
use quorate_wire::{Acks, BatchRange, Host, PeerMessage, ReadResult, frame_of};
use tokio::task::JoinHandle;

use super::link::receive_messages;
use super::storage::Storage;
use super::{CLUSTER, CLUSTER_NAME, KEYSPACE, NODES, Result, TIMEOUT};

pub(crate) struct Replica {
    pub(crate) node: NodeId,
    pub(crate) addr: String,
    pub(crate) replayed_records: u64,
    /// Shared with the task only so that the example can print what is stored.
    storage: Arc<Mutex<Storage>>,
    task: JoinHandle<Result<()>>,
}

impl Replica {
    /// Recovers what `dir` has, and listens on a free port.
    pub(crate) async fn start(
        node: NodeId,
        ring: &Ring,
        dir: &Path,
        transport: &dyn Transport,
    ) -> Result<Replica> {
        let storage = Storage::open(node, dir)?;
        let host = Host {
            node,
            generation: storage.opened.generation,
            shards: 1,
            cluster: CLUSTER,
            cluster_name: CLUSTER_NAME.to_owned(),
            ring_hash: ring.hash(),
            nodes: NODES.to_vec(),
        };
        let listener = transport.listen("127.0.0.1:0").await?;
        let (addr, replayed_records) = (listener.local_addr(), storage.opened.report.log_records);
        let storage = Arc::new(Mutex::new(storage));
        let task = tokio::spawn(serve(listener, host, Arc::clone(&storage)));
        Ok(Replica { node, addr, replayed_records, storage, task })
    }

    pub(crate) fn stored(&self, key: &str) -> Option<Record> {
        lock(&self.storage).read(KEYSPACE, key.as_bytes())
    }

    /// Ends the task and its connection. It takes no checkpoint, so only the log keeps the data.
    pub(crate) async fn stop(self) -> Result<()> {
        self.task.abort();
        match self.task.await {
            Err(ended) if ended.is_cancelled() => Ok(()),
            ended => ended?,
        }
    }
}

async fn serve(listener: Box<dyn Listener>, host: Host, storage: Arc<Mutex<Storage>>) -> Result<()> {
    let mut connection = listener.accept().await?;
    let hello = handshake::receive_hello(&mut connection, TIMEOUT).await?;
    handshake::welcome(&connection, host.check_hello(&hello, SessionId(1))?)?;
    loop {
        for message in receive_messages(&mut connection).await? {
            let reply = answer(&mut lock(&storage), message)?;
            connection.sink.try_send(frame_of(&reply)?)?;
        }
    }
}

fn answer(storage: &mut Storage, message: PeerMessage) -> Result<PeerMessage> {
    match message {
        // A client's write, a repair and a hint all take this way. The store keeps the newest version, whatever their order.
        PeerMessage::Writes(batch) => {
            for write in batch.writes {
                let record = Record { version: write.version, value: write.value, expiry: write.expiry };
                storage.write(write.keyspace, &write.key, &record)?;
            }
            let ranges = vec![BatchRange { first: batch.batch, last: batch.batch }];
            Ok(PeerMessage::Acks(Acks { epoch: batch.epoch, ranges, partial: Vec::new(), credit_bytes: 0 }))
        }
        PeerMessage::Read { id, keyspace, key, full, .. } => {
            Ok(PeerMessage::ReadReply { id, result: ReadResult::of(storage.read(keyspace, &key), full) })
        }
        other => Err(format!("this example does not answer {other:?}").into()),
    }
}

fn lock(storage: &Mutex<Storage>) -> MutexGuard<'_, Storage> {
    storage.lock().expect("the replica has not panicked")
}
