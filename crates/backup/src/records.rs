//! The keys of the snapshots of several nodes, each once, with its copies merged as a read at `ALL` does.
//!
//! A thread reads each snapshot, in the order of keyspace, token and key. Memory: a few batches for each.
//! Damaged copies are left out and recorded, so the caller must look at [`Records::into_damage`] after the last key.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::ControlFlow;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use quorate_store::DiskError;
use quorate_store::disk::snapshot::{Stored, for_each_selected};
use quorate_types::intent::is_decision_key;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{
    BucketId, Head, KeyspaceId, Record, Sibling, Token, TruncationMark, Version, key_to_text,
};
use quorate_wire::KeyspaceSpec;

use crate::damage::Damage;
use crate::error::{Error, Refused};
use crate::source::Source;

/// A batch is sent when it has this size, with [`ENTRY_BYTES`] for each record.
const BATCH_BYTES: usize = 256 << 10;
const ENTRY_BYTES: usize = 128;

type Position = (KeyspaceId, Token, Bytes);

/// One node's record of a key, or the version of the value that it has lost.
type Held = Result<Record, Version>;

/// What the thread of a snapshot sends.
enum Batch {
    Records(Vec<(Position, Held)>),
    /// The named bucket can't be read; `None` means that no bucket can.
    Unreadable(Option<BucketId>, DiskError),
    /// So that a thread that has panicked is not taken for one that is done.
    End,
}

/// A key with its merged record.
pub(crate) struct Entry {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) key: Bytes,
    pub(crate) record: Record,
    /// Whether no snapshot has its newest value. `record` is then a tombstone of that version.
    pub(crate) is_lost: bool,
    mark: Option<TruncationMark>,
}

impl Entry {
    /// Its keyspace among the `keyspaces` that were read.
    pub(crate) fn spec<'a>(&self, keyspaces: &'a [KeyspaceSpec]) -> &'a KeyspaceSpec {
        keyspaces.iter().find(|spec| spec.id == self.keyspace).expect("only these keyspaces are read")
    }

    /// `KEYSPACE/KEY`, for messages.
    pub(crate) fn name(&self, keyspaces: &[KeyspaceSpec]) -> String {
        let keyspace = &self.spec(keyspaces).name;
        if self.is_internal(keyspaces) {
            format!("an internal record of {keyspace}")
        } else {
            format!("{keyspace}/{}", key_to_text(&self.key))
        }
    }

    /// Whether it is no key of a client, but a page or another record that a serial keyspace keeps for itself.
    pub(crate) fn is_internal(&self, keyspaces: &[KeyspaceSpec]) -> bool {
        self.key.starts_with(&RESERVED_KEY_PREFIX) && self.spec(keyspaces).is_serial()
    }

    /// Its head, if it is a large collection or a stream.
    pub(crate) fn head(&self) -> Option<Head<'_>> {
        Head::parse(self.record.value.as_ref()?)
    }

    /// The values that a client would get at `wall_ms`, newest first.
    pub(crate) fn values(&self, wall_ms: u64) -> Vec<Record> {
        if let Some(siblings) = self.record.view().siblings() {
            return siblings.visible(wall_ms, self.mark).values.iter().map(Sibling::to_record).collect();
        }
        let mut record = self.record.clone();
        record.expiry.at_ms = self.head().map_or(record.expiry.at_ms, |head| head.expires_at_ms);
        Vec::from_iter((record.value.is_some() && !record.is_expired(wall_ms)).then_some(record))
    }
}

/// The keyspaces of `source`, or only the one called `only`.
pub(crate) fn keyspaces(source: &Source, only: Option<&str>) -> Result<Vec<KeyspaceSpec>, Error> {
    let all = source.saved.topology.goal().keyspaces;
    let Some(name) = only else { return Ok(all) };
    if let Some(spec) = all.iter().find(|spec| spec.name == name) {
        return Ok(vec![spec.clone()]);
    }
    let known = all.into_iter().map(|spec| spec.name).collect();
    Err(Refused::NoSuchKeyspace { name: name.to_owned(), known }.into())
}

struct Stream {
    node: String,
    batches: mpsc::Receiver<Batch>,
    batch: std::vec::IntoIter<(Position, Held)>,
    /// The record whose position is in the heap.
    head: Option<Held>,
}

/// Reads several snapshots at once and yields each key with its merged record. Dropping it ends its threads.
#[derive(Default)]
pub(crate) struct Records {
    streams: Vec<Stream>,
    heads: BinaryHeap<Reverse<(Position, usize)>>,
    /// The last truncation of each keyspace: a replica may have missed it.
    marks: BTreeMap<KeyspaceId, TruncationMark>,
    damage: Damage,
}

impl Records {
    /// The records of `keyspaces` in `sources`. `damage` is what is known already.
    pub(crate) fn of(
        sources: &[Arc<Source>],
        keyspaces: &[KeyspaceSpec],
        damage: Damage,
    ) -> Result<Records, Error> {
        let summaries = sources.iter().flat_map(|source| &source.snapshot.catalog.keyspaces);
        let cleared = sources.iter().flat_map(|source| &source.saved.topology.view().keyspaces);
        let marks =
            summaries.map(|one| (one.id, one.mark)).chain(cleared.map(|one| (one.spec.id, one.cleared)));
        // Of the marks of a keyspace, the map keeps the last.
        let marks: BTreeSet<_> = marks.filter_map(|(id, mark)| Some((id, mark?))).collect();
        let mut records = Records { marks: marks.into_iter().collect(), damage, ..Records::default() };
        let wanted: Vec<KeyspaceId> = keyspaces.iter().map(|spec| spec.id).collect();
        for source in sources {
            let (topology, node) = (Arc::clone(&source.saved.topology), source.snapshot.identity.node);
            let entries = &topology.view().keyspaces;
            let sloppy = entries.iter().filter(|entry| entry.was_sloppy && wanted.contains(&entry.spec.id));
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
        let node = source.node().to_owned();
        self.streams.push(Stream { node, batches, batch: Vec::new().into_iter(), head: None });
        std::thread::spawn(move || read(&source, select, &sender));
    }

    /// The damage that was found in the keys so far.
    pub(crate) fn into_damage(self) -> Damage {
        self.damage
    }

    /// Takes the head of a stream, and puts its next record into the heap.
    fn advance(&mut self, index: usize) -> Result<Option<Held>, Error> {
        let stream = &mut self.streams[index];
        while stream.batch.len() == 0 {
            match stream.batches.recv().map_err(|_| Error::ReaderEnded)? {
                Batch::Records(records) => stream.batch = records.into_iter(),
                Batch::Unreadable(bucket, why) => match (is_bad_sector(&why), Error::from(why)) {
                    (false, error) if !error.is_damage() => return Err(error),
                    (_, error) => self.damage.add(&stream.node, bucket, error),
                },
                Batch::End => break,
            }
        }
        let (position, record) = stream.batch.next().unzip();
        self.heads.extend(position.map(|position| Reverse((position, index))));
        Ok(std::mem::replace(&mut stream.head, record))
    }

    /// The next key; `None` after the last.
    pub(crate) fn next(&mut self) -> Result<Option<Entry>, Error> {
        while let Some(mut entry) = self.merge_next()? {
            // A transaction that is unfinished in the snapshots counts as rolled back.
            let Some(record) = entry.record.without_intent().filter(|_| !is_decision_key(&entry.key)) else {
                continue;
            };
            entry.record = record;
            if !entry.record.kind().merges_by_version()
                || Some(entry.record.version) > entry.mark.map(TruncationMark::version)
            {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    fn merge_next(&mut self) -> Result<Option<Entry>, Error> {
        let Some(Reverse((position, _))) = self.heads.peek().cloned() else { return Ok(None) };
        let (mut merged, mut lost) = (None::<Record>, None);
        while let Some(Reverse((next, index))) = self.heads.peek().filter(|next| next.0.0 <= position) {
            assert_eq!(*next, position, "the records of a snapshot are ordered");
            let index = *index;
            self.heads.pop();
            match (self.advance(index)?.expect("a stream in the heap has a head"), &mut merged) {
                (Ok(record), Some(merged)) => {
                    merged.merge(&record);
                }
                (Ok(record), None) => merged = Some(record),
                (Err(version), _) => lost = lost.max(Some(version)),
            }
        }
        let lost = lost.filter(|lost| merged.as_ref().is_none_or(|record| record.version < *lost));
        Ok(Some(Entry {
            keyspace: position.0,
            key: position.2,
            record: lost.map(Record::tombstone).or(merged).expect("at least one stream had the key"),
            is_lost: lost.is_some(),
            mark: self.marks.get(&position.0).copied(),
        }))
    }
}

/// Sends the buckets of `source` for which `select` returns a keyspace, until the receiver is dropped.
fn read(source: &Source, select: impl Fn(BucketId) -> Option<KeyspaceId>, sender: &mpsc::SyncSender<Batch>) {
    let send = |batch| sender.send(batch).map_or(ControlFlow::Break(()), ControlFlow::Continue);
    let (mut batch, mut bytes) = (Vec::new(), 0);
    let is_selected = |bucket| select(bucket).is_some();
    let read = for_each_selected(&*source.io, &source.dir, is_selected, |bucket, stored| {
        let (keyspace, key, held) = match (select(bucket), stored) {
            (Some(keyspace), Stored::Record(key, record)) => {
                bytes += record.value.map_or(0, <[u8]>::len);
                (keyspace, key, Ok(record.to_record()))
            }
            (Some(keyspace), Stored::LostValue(key, version)) => (keyspace, key, Err(version)),
            (Some(_), Stored::Unreadable(why)) => return send(Batch::Unreadable(Some(bucket), why)),
            _ => return ControlFlow::Continue(()),
        };
        let token = Token::of(key, source.snapshot.catalog.hash_seed);
        batch.push(((keyspace, token, Bytes::copy_from_slice(key)), held));
        bytes += ENTRY_BYTES + key.len();
        if bytes < BATCH_BYTES {
            return ControlFlow::Continue(());
        }
        bytes = 0;
        send(Batch::Records(std::mem::take(&mut batch)))
    });
    let last = read.map_or_else(|why| Batch::Unreadable(None, why), |()| Batch::Records(batch));
    let _ = [last, Batch::End].into_iter().try_for_each(send);
}

fn is_bad_sector(failure: &DiskError) -> bool {
    matches!(failure, DiskError::Io { source, .. } if source.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error()))
}
