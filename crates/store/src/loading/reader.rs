//! Reads the records of a partition from the runs, in parts that a shard can insert without a long pause.

use quorate_types::{BucketId, KeyspaceId, PartitionId, Token, mutant, rarely};

use crate::bucket::HashedKey;
use crate::disk::{BucketReader, Contents, Reading, Runs};
use crate::entry::{Entry, Kind};
use crate::error::DiskError;

/// A part ends with the piece that reaches this size.
const PART_BYTES: usize = 256 << 10;

/// The position in a partition. It keeps the runs with which it began: they have the same records as any later ones, because
/// nothing is written to a partition before it is loaded.
#[derive(Clone, Debug)]
pub(crate) struct PartitionReader {
    bucket: BucketId,
    reader: BucketReader,
    /// The keyspaces after that of `bucket`.
    keyspaces: std::vec::IntoIter<KeyspaceId>,
}

/// The newest entries of some keys of a partition.
#[derive(Clone, Debug)]
pub(crate) struct Loaded {
    pub(super) partition: PartitionId,
    pub(super) pieces: Vec<LoadedPiece>,
    /// The reader of the next part, if there is one.
    pub(super) rest: Option<Box<PartitionReader>>,
}

#[derive(Clone, Debug)]
pub(super) struct LoadedPiece {
    pub keyspace: KeyspaceId,
    bytes: Vec<u8>,
    /// Token and checkpoint of each entry in `bytes`.
    places: Vec<(Token, u64)>,
}

impl PartitionReader {
    pub(super) fn new(
        runs: &Runs,
        partition: PartitionId,
        keyspaces: Vec<KeyspaceId>,
        contents: Contents,
    ) -> PartitionReader {
        PartitionReader {
            bucket: BucketId { keyspace: KeyspaceId(0), partition },
            reader: BucketReader::new(runs, .., Reading::Preferably(contents)),
            keyspaces: keyspaces.into_iter(),
        }
    }

    /// Reads the next part. Blocking.
    pub fn read(mut self: Box<Self>) -> Result<Loaded, DiskError> {
        let (partition, mut pieces, mut bytes) = (self.bucket.partition, Vec::new(), 0);
        loop {
            while self.reader.is_done() {
                let Some(keyspace) = self.keyspaces.next() else {
                    return Ok(Loaded { partition, pieces, rest: None });
                };
                self.bucket.keyspace = keyspace;
                self.reader.open(self.bucket);
            }
            if bytes >= PART_BYTES || !pieces.is_empty() && rarely!("store.small_piece") {
                return Ok(Loaded { partition, pieces, rest: Some(self) });
            }
            let piece = LoadedPiece::new(self.bucket.keyspace, self.reader.next_piece()?);
            bytes += piece.bytes.len();
            pieces.extend((!piece.bytes.is_empty()).then_some(piece));
        }
    }
}

impl LoadedPiece {
    fn new(keyspace: KeyspaceId, mut entries: Vec<Entry<'_>>) -> LoadedPiece {
        entries.retain(|entry| entry.kind != Kind::Removed);
        mutant!(TombstonesNotInCheckpoint => entries.retain(|entry| entry.held().is_none_or(|held| !held.is_tombstone())));
        let mut bytes = Vec::with_capacity(entries.iter().map(Entry::len).sum());
        for entry in &entries {
            entry.write(&mut bytes);
        }
        let places = entries.iter().map(|entry| (entry.hashed.token, entry.checkpoint)).collect();
        LoadedPiece { keyspace, bytes, places }
    }

    pub fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let mut rest = &self.bytes[..];
        self.places.iter().map(move |&(token, checkpoint)| {
            let (kind, key, bytes) = Entry::split(&mut rest).expect("it was parsed when it was read");
            Entry::new(HashedKey { token, key }, kind, bytes, checkpoint)
        })
    }
}
