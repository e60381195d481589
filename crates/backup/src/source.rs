//! One node's snapshot to read from: on that node, in a backup, or in a directory. The store reads all of them through [`Io`].

use std::borrow::Borrow;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_membership::{Saved, Topology};
use quorate_store::disk::snapshot::{SMALL_FILES, Snapshot};
use quorate_store::disk::verify_run;
use quorate_types::NodeId;
use quorate_wal::io::{IoFile, LockGuard, OpenMode};
use quorate_wal::{Io, StdIo};
use quorate_wire::{READ_BYTES_MAX, StorageReply, StorageRequest};

use crate::error::{Damaged, Error};
use crate::link::Link;
use crate::location::Location;
use crate::rate::RateLimit;

/// The least that is requested of a node at once; each open file keeps that much.
const READ_AHEAD_BYTES: usize = 128 << 10;

/// The files of one node's snapshot, wherever they are kept.
pub(crate) struct Source {
    pub(crate) io: Arc<dyn Io>,
    /// Where `io` has its files.
    pub(crate) dir: PathBuf,
    pub(crate) snapshot: Snapshot,
    /// The contents of its file `topology`.
    pub(crate) saved: Saved,
    /// Whether it is read from a running node.
    pub(crate) is_on_node: bool,
}

impl Source {
    /// The snapshot `name` on a node, which is read no faster than `limit`.
    pub(crate) fn on_node(
        link: &Arc<Link>,
        name: &str,
        limit: Option<Arc<RateLimit>>,
    ) -> Result<Source, Error> {
        let dir = PathBuf::from(format!("{}:snapshots/{name}", link.node));
        let (link, name, prefix) = (Arc::clone(link), name.to_owned(), dir.clone());
        let io = ReadOnly(move |path: &Path| {
            let file =
                path.strip_prefix(&prefix).map_err(|_| ErrorKind::NotFound)?.to_string_lossy().into_owned();
            let file = RemoteFile {
                link: Arc::clone(&link),
                name: name.clone(),
                file,
                limit: limit.clone(),
                part: Mutex::default(),
            };
            Ok(Arc::new(file) as _)
        });
        Ok(Source { is_on_node: true, ..Source::new(Snapshot::read(&io, &dir)?, Arc::new(io), dir)? })
    }

    /// The snapshot in `location` whose small files are in `small`, and its runs in `dir`.
    pub(crate) fn stored(location: &Arc<dyn Location>, small: &Path, dir: &Path) -> Result<Source, Error> {
        let (location, small) = (Arc::clone(location), small.to_owned());
        let snapshot = Snapshot::read(&*location, &small)?;
        let io = ReadOnly(move |path: &Path| {
            let moved = SMALL_FILES.iter().find(|name| path.ends_with(name)).map(|name| small.join(name));
            location.open(moved.as_deref().unwrap_or(path), OpenMode::Read)
        });
        Source::new(snapshot, Arc::new(io), dir.to_owned())
    }

    fn new(snapshot: Snapshot, io: Arc<dyn Io>, dir: PathBuf) -> Result<Source, Error> {
        let saved = Saved::decode(&snapshot.topology, None)
            .map_err(|why| Damaged::Topology { dir: dir.clone(), why: why.to_string() })?;
        Ok(Source { io, dir, snapshot, saved, is_on_node: false })
    }

    /// The name of its node.
    pub(crate) fn node(&self) -> &str {
        &self.snapshot.identity.node_name
    }

    /// Checks every byte of its runs.
    pub(crate) fn verify(&self) -> Result<(), Error> {
        Ok(self.snapshot.catalog.runs.iter().try_for_each(|run| verify_run(&*self.io, &self.dir, run))?)
    }
}

/// What some snapshots of one cluster have together.
pub struct Summary {
    /// The name of the cluster.
    pub cluster: String,
    /// The time before which they have every acknowledged write.
    pub created_ms: u64,
    /// How many there are.
    pub nodes: u64,
    /// The size of their runs.
    pub bytes: u64,
}

impl Summary {
    pub(crate) fn of(sources: &[impl Borrow<Source>]) -> Summary {
        Summary {
            cluster: sources[0].borrow().snapshot.identity.cluster_name.clone(),
            created_ms: created_ms(sources),
            nodes: sources.len() as u64,
            bytes: sources.iter().map(|source| source.borrow().snapshot.bytes()).sum(),
        }
    }
}

/// The time before which `sources` have every acknowledged write.
pub(crate) fn created_ms(sources: &[impl Borrow<Source>]) -> u64 {
    sources.iter().map(|source| source.borrow().snapshot.created_ms).min().unwrap_or_default()
}

/// Whether `node` is a member that was started and is not lost.
pub fn has_data(topology: &Topology, node: NodeId) -> bool {
    topology
        .member(node)
        .is_some_and(|member| !member.state.is_lost() && (member.disk.is_some() || !topology.is_founded()))
}

/// A file of a snapshot on a node.
struct RemoteFile {
    link: Arc<Link>,
    name: String,
    file: String,
    limit: Option<Arc<RateLimit>>,
    part: Mutex<Option<Part>>,
}

/// The last reply about a file.
#[derive(Clone)]
struct Part {
    file_bytes: u64,
    offset: u64,
    bytes: Bytes,
}

impl RemoteFile {
    /// A part that has `offset`, unless the file ends before.
    fn part(&self, offset: u64, wanted: usize) -> io::Result<Part> {
        let mut last = self.part.lock().unwrap_or_else(PoisonError::into_inner);
        let has = |part: &&Part| {
            wanted == 0 || (part.offset..part.offset + part.bytes.len() as u64).contains(&offset)
        };
        if let Some(part) = last.as_ref().filter(has) {
            return Ok(part.clone());
        }
        let bytes = wanted.clamp(READ_AHEAD_BYTES, READ_BYTES_MAX as usize) as u32;
        let request =
            StorageRequest::Read { name: self.name.clone(), file: self.file.clone(), offset, bytes };
        let began = Instant::now();
        let part = self.link.call(&request, |reply| match reply {
            StorageReply::Read { file_bytes, bytes } => Some(Part { file_bytes, offset, bytes }),
            _ => None,
        });
        let part = part.map_err(io::Error::other)?;
        if let Some(limit) = &self.limit {
            limit.wait(began, part.bytes.len());
        }
        Ok(last.insert(part).clone())
    }
}

impl IoFile for RemoteFile {
    fn pread(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let part = self.part(offset, buf.len().max(1))?;
        io::Read::read(&mut &part.bytes[(offset - part.offset) as usize..], buf)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.part(0, 0)?.file_bytes)
    }

    fn pwrite(&self, _: &[u8], _: u64) -> io::Result<usize> {
        read_only()
    }

    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }
}

/// A file system that can only open files, by this function.
struct ReadOnly<F>(F);

impl<F: Fn(&Path) -> io::Result<Arc<dyn IoFile>> + Send + Sync> Io for ReadOnly<F> {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn IoFile>> {
        if mode == OpenMode::Read { (self.0)(path) } else { read_only() }
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn list(&self, _: &Path) -> io::Result<Vec<String>> {
        Err(ErrorKind::Unsupported.into())
    }

    fn create_dir(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn lock(&self, _: &Path) -> io::Result<Box<dyn LockGuard>> {
        read_only()
    }

    fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
        StdIo::shared().fill_random(bytes)
    }

    fn monotonic(&self) -> Duration {
        StdIo::shared().monotonic()
    }

    fn unix_ms(&self) -> u64 {
        StdIo::shared().unix_ms()
    }
}

fn read_only<T>() -> io::Result<T> {
    Err(ErrorKind::ReadOnlyFilesystem.into())
}
