//! A log store for `openraft` on the public interface of `quorate-wal`.
//!
//! Raft removes entries at both ends of its log, while a write-ahead log only grows. So each removal is a record too, and a
//! replay applies the records in their order. Only the place of each entry stays in memory.
//!
//! ```text
//! LSN      1        2        3        4           5        6
//! record   entry 1  entry 2  entry 3  truncate 2  entry 2  state: purged up to 1
//! ```
//!
//! This leaves entry 2 at LSN 5, so the records up to LSN 4 can be recycled.
//!
//! Invariants:
//! - a checkpoint stays below the oldest entry and the newest state record, which has the vote;
//! - readers see an entry only when it is durable.

mod index;

use std::fmt::Debug;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{
    AnyError, LogId, LogState, RaftLogReader, RaftTypeConfig, StorageError, StorageIOError, Vote,
};
use quorate_wal::{Io, Lsn, Options, Wal};
use tokio::task::spawn_blocking;

use index::{Change, Index, State};

/// An error of the log, or a record that can't be encoded or decoded.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;
type RaftResult<C, T> = Result<T, StorageError<<C as RaftTypeConfig>::NodeId>>;

/// The kind of a record that holds a [`Change`] as JSON. Another encoding would get another kind.
const JSON: u8 = 1;

/// The log and the vote of one Raft node. On a full disk, its writes wait for space as long as they fit into the staging area.
#[derive(Clone)]
pub struct LogStore<C: RaftTypeConfig> {
    wal: Wal,
    index: Arc<Mutex<Index<C>>>,
}

impl<C: RaftTypeConfig> LogStore<C> {
    /// Opens or creates the store. Blocks while it replays the log.
    ///
    /// # Errors
    /// The log is in use, damaged or that of another program. No record was changed.
    pub fn open(options: &Options, io: Arc<dyn Io>) -> Result<Self, Failure> {
        let (wal, recovery) = Wal::open(options, io)?;
        let mut index = Index::default();
        recovery.replay(recovery.oldest_lsn())?.for_each::<Failure>(|record| {
            index.apply(record.lsn, serde_json::from_slice(record.payload)?);
            Ok(())
        })?;
        // The log does not store its checkpoint.
        wal.checkpoint(index.oldest_needed().prev());
        Ok(Self { wal, index: Arc::new(Mutex::new(index)) })
    }

    /// Frees the purged segments and closes the log. Call it on a clone, after Raft has shut down.
    ///
    /// # Errors
    /// The disk has failed or is full. What was acknowledged stays durable.
    pub fn close(&self) -> Result<(), quorate_wal::Error> {
        self.wal.recycle()?;
        self.wal.close()
    }

    fn index(&self) -> MutexGuard<'_, Index<C>> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state(&self) -> State<C> {
        self.index().state.clone()
    }

    async fn stage(&self, change: &Change<C>) -> RaftResult<C, Lsn> {
        let payload = serde_json::to_vec(change).map_err(|error| StorageIOError::write(&error))?;
        let append = self.wal.append_async(JSON, &[&payload]).await;
        Ok(append.map_err(|error| StorageIOError::write(&error))?.lsn())
    }

    /// Makes the changes durable, and then visible. A crash can keep any prefix of them, which Raft allows.
    async fn write(&self, changes: Vec<Change<C>>) -> RaftResult<C, ()> {
        let mut lsns = Vec::with_capacity(changes.len());
        for change in &changes {
            lsns.push(self.stage(change).await?);
        }
        // Any error stops the Raft node. Unlike the future of an append, this one goes on waiting while the disk is full.
        self.wal.when_durable(self.wal.last_lsn()).await.map_err(|error| StorageIOError::write(&error))?;
        let mut index = self.index();
        for (lsn, change) in lsns.into_iter().zip(changes) {
            index.apply(lsn, change);
        }
        Ok(())
    }

    fn read(&self, range: impl RangeBounds<u64>) -> Result<Vec<C::Entry>, Failure> {
        let index = self.index();
        let lsns = index.lsns(range);
        let Some(first) = lsns.first() else { return Ok(Vec::new()) };
        // A purge changes the index before its checkpoint, so the records are still there while the index is locked.
        let _pin = self.wal.retain("raft reader", *first)?;
        drop(index);
        lsns.into_iter().map(|lsn| self.read_entry(lsn)).collect()
    }

    fn read_entry(&self, lsn: Lsn) -> Result<C::Entry, Failure> {
        match self.wal.read(lsn)?.map(|record| serde_json::from_slice(&record.payload)).transpose()? {
            Some(Change::<C>::Entry(entry)) => Ok(entry),
            _ => Err(format!("record {lsn} of the log is not a Raft entry").into()),
        }
    }
}

impl<C: RaftTypeConfig> RaftLogReader<C> for LogStore<C> {
    async fn try_get_log_entries<R>(&mut self, range: R) -> RaftResult<C, Vec<C::Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (store, range) = (self.clone(), (range.start_bound().cloned(), range.end_bound().cloned()));
        let entries =
            spawn_blocking(move || store.read(range)).await.unwrap_or_else(|error| Err(error.into()));
        Ok(entries.map_err(|error| StorageIOError::read_logs(AnyError::error(error)))?)
    }
}

impl<C: RaftTypeConfig> RaftLogStorage<C> for LogStore<C> {
    type LogReader = Self;

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn get_log_state(&mut self) -> RaftResult<C, LogState<C>> {
        Ok(self.index().log_state())
    }

    async fn read_vote(&mut self) -> RaftResult<C, Option<Vote<C::NodeId>>> {
        Ok(self.state().vote)
    }

    async fn save_vote(&mut self, vote: &Vote<C::NodeId>) -> RaftResult<C, ()> {
        self.write(vec![Change::State(State { vote: Some(vote.clone()), ..self.state() })]).await
    }

    async fn read_committed(&mut self) -> RaftResult<C, Option<LogId<C::NodeId>>> {
        Ok(self.state().committed)
    }

    async fn save_committed(&mut self, committed: Option<LogId<C::NodeId>>) -> RaftResult<C, ()> {
        self.write(vec![Change::State(State { committed, ..self.state() })]).await
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<C>) -> RaftResult<C, ()>
    where
        I: IntoIterator<Item = C::Entry> + Send,
    {
        self.write(entries.into_iter().map(Change::Entry).collect()).await?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<C::NodeId>) -> RaftResult<C, ()> {
        self.write(vec![Change::Truncate(from.index)]).await
    }

    async fn purge(&mut self, through: LogId<C::NodeId>) -> RaftResult<C, ()> {
        // This repeats the vote, whose earlier record may be among those that are recycled.
        self.write(vec![Change::State(State { purged: Some(through), ..self.state() })]).await?;
        let oldest = self.index().oldest_needed();
        self.wal.checkpoint(oldest.prev());
        Ok(())
    }
}
