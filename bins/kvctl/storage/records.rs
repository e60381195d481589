//! The keys of the snapshots of several nodes, each once, with its copies merged as a read at `ALL` does.
//!
//! A thread reads each snapshot, in the order of keyspace, token and key. Memory: a few batches for each.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::ControlFlow;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use quorate_store::disk::for_each_record;
use quorate_types::{BucketId, KeyspaceId, Record, Sibling, Siblings, Token, TruncationMark};
use quorate_wire::KeyspaceSpec;

use super::Problem;
use super::source::Source;
use crate::exit::Exit;

/// A batch is sent when it has this size, with [`ENTRY_BYTES`] for each record.
const BATCH_BYTES: usize = 256 << 10;
const ENTRY_BYTES: usize = 128;

type Position = (KeyspaceId, Token, Bytes);
type Batch = Result<Vec<(Position, Record)>, Problem>;

/// One key.
pub struct Entry {
    pub keyspace: KeyspaceId,
    pub key: Bytes,
    pub record: Record,
    mark: Option<TruncationMark>,
}

impl Entry {
    /// The values that a client would get at `wall_ms`, newest first.
    pub fn values(&self, wall_ms: u64) -> Vec<Record> {
        if self.record.view().has_siblings() {
            return Siblings::of(self.record.view())
                .visible(wall_ms, self.mark)
                .values
                .iter()
                .map(Sibling::to_record)
                .collect();
        }
        Vec::from_iter(
            (self.record.value.is_some() && !self.record.is_expired(wall_ms)).then(|| self.record.clone()),
        )
    }
}

/// The keyspaces of `source`, or only the one called `only`.
pub fn keyspaces(source: &Source, only: Option<&str>) -> Result<Vec<KeyspaceSpec>, Problem> {
    let all = source.saved.topology.goal().keyspaces;
    let Some(name) = only else { return Ok(all) };
    let names: Vec<&str> = all.iter().map(|spec| &*spec.name).collect();
    let unknown = Problem::refused(format!("no keyspace {name:?}"), format!("one of {}", names.join(", ")));
    all.iter().find(|spec| spec.name == name).map(|spec| vec![spec.clone()]).ok_or(unknown)
}

struct Stream {
    batches: mpsc::Receiver<Batch>,
    batch: std::vec::IntoIter<(Position, Record)>,
    /// The record whose position is in the heap.
    head: Option<Record>,
}

/// See the module. Dropping it ends its threads.
pub struct Records {
    streams: Vec<Stream>,
    heads: BinaryHeap<Reverse<(Position, usize)>>,
    /// The last truncation of each keyspace: a replica may have missed it.
    marks: BTreeMap<KeyspaceId, TruncationMark>,
}

impl Records {
    /// The records of `keyspaces` in `sources`.
    pub fn of(sources: &[Arc<Source>], keyspaces: &[KeyspaceSpec]) -> Result<Records, Problem> {
        let summaries = sources.iter().flat_map(|source| &source.snapshot.catalog.keyspaces);
        let cleared = sources.iter().flat_map(|source| &source.saved.topology.view().keyspaces);
        let marks =
            summaries.map(|one| (one.id, one.mark)).chain(cleared.map(|one| (one.spec.id, one.cleared)));
        // Of the marks of a keyspace, the map keeps the last.
        let marks: BTreeSet<_> = marks.filter_map(|(id, mark)| Some((id, mark?))).collect();
        let mut records =
            Records { streams: Vec::new(), heads: BinaryHeap::new(), marks: marks.into_iter().collect() };
        let wanted: Vec<KeyspaceId> = keyspaces.iter().map(|spec| spec.id).collect();
        for source in sources {
            let (topology, node) = (Arc::clone(&source.saved.topology), source.snapshot.identity.node);
            let sloppy = topology
                .view()
                .keyspaces
                .iter()
                .filter(|entry| entry.was_sloppy && wanted.contains(&entry.spec.id));
            // The copies that a node keeps as a stand-in are stored elsewhere in the order.
            for id in sloppy.map(|entry| entry.spec.id) {
                records.add(source, move |bucket| (bucket.keyspace == id.for_stand_ins()).then_some(id));
            }
            let wanted = wanted.clone();
            // A copy that has moved away and is not dropped yet may have keys that were purged since.
            records.add(source, move |bucket| {
                (wanted.contains(&bucket.keyspace) && topology.is_held_by(bucket, node))
                    .then_some(bucket.keyspace)
            });
        }
        (0..records.streams.len()).try_for_each(|index| records.advance(index).map(drop))?;
        Ok(records)
    }

    /// Starts a stream of the buckets for which `select` returns a keyspace.
    fn add(
        &mut self,
        source: &Arc<Source>,
        select: impl Fn(BucketId) -> Option<KeyspaceId> + Send + 'static,
    ) {
        let (source, (sender, batches)) = (Arc::clone(source), mpsc::sync_channel(1));
        self.streams.push(Stream { batches, batch: Vec::new().into_iter(), head: None });
        std::thread::spawn(move || {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            let read = for_each_record(&*source.io, &source.dir, |keyspace, key, record| {
                let token = Token::of(key, source.snapshot.catalog.hash_seed);
                if let Some(keyspace) = select(BucketId { keyspace, partition: token.partition() }) {
                    bytes += ENTRY_BYTES + key.len() + record.value.map_or(0, <[u8]>::len);
                    batch.push(((keyspace, token, Bytes::copy_from_slice(key)), record.to_record()));
                }
                if bytes < BATCH_BYTES {
                    return ControlFlow::Continue(());
                }
                bytes = 0;
                if sender.send(Ok(std::mem::take(&mut batch))).is_ok() {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            });
            // An empty batch marks the end, so that a thread that has panicked is not taken for one that is done.
            let _ = sender
                .send(read.map(|()| batch).map_err(Problem::from))
                .and_then(|()| sender.send(Ok(Vec::new())));
        });
    }

    /// Takes the head of a stream, and puts its next record into the heap.
    fn advance(&mut self, index: usize) -> Result<Option<Record>, Problem> {
        let stream = &mut self.streams[index];
        if stream.batch.len() == 0 {
            let ended =
                |_| Problem::new(Exit::Bug, "a thread that reads a snapshot has ended", "please report this");
            stream.batch = stream.batches.recv().map_err(ended)??.into_iter();
        }
        let (position, record) = stream.batch.next().unzip();
        self.heads.extend(position.map(|position| Reverse((position, index))));
        Ok(std::mem::replace(&mut stream.head, record))
    }

    /// The next key; `None` after the last.
    pub fn next(&mut self) -> Result<Option<Entry>, Problem> {
        while let Some(entry) = self.merge_next()? {
            if entry.record.view().has_siblings()
                || Some(entry.record.version) > entry.mark.map(TruncationMark::version)
            {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    fn merge_next(&mut self) -> Result<Option<Entry>, Problem> {
        let Some(Reverse((position, index))) = self.heads.pop() else { return Ok(None) };
        let mut record = self.advance(index)?.expect("a stream in the heap has a head");
        while let Some(Reverse((next, index))) = self.heads.peek().filter(|next| next.0.0 <= position) {
            assert_eq!(*next, position, "the records of a snapshot are ordered");
            let index = *index;
            self.heads.pop();
            record.merge(&self.advance(index)?.expect("a stream in the heap has a head"));
        }
        Ok(Some(Entry {
            keyspace: position.0,
            key: position.2,
            record,
            mark: self.marks.get(&position.0).copied(),
        }))
    }
}
