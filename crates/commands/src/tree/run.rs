//! What the trees of one run share: the records, the limits, and the ids of new pages.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use quorate_types::collection::Collection;
use quorate_types::internal::Limit;
use quorate_types::{Timestamp, mutant};

use super::{Cursors, PageId};
use crate::err;
use crate::error::Error;
use crate::records::{Conditions, Records};

/// The limit `serial_read_bytes_max`, for the distinct records that one run reads.
pub(crate) const READ_BYTES_MAX: usize = 32 << 20;
/// What an element of a leaf counts at least. It bounds the number of elements, each of which may become a reply.
const ELEMENT_BYTES_MIN: usize = 8;
/// After this many searches that have missed a page, no further command starts. A loop in a script could otherwise wait for ever
/// for a write that is skipped.
const MISSES_MAX: usize = 4_096;
/// The most pages that one run requests. Full ones have as many bytes as it may read.
const REQUESTED_PAGES_MAX: usize = 16_384;

/// Why a page can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Its record is absent, or has not been read.
    Missing,
    Invalid,
    /// The run has exceeded a limit.
    Limit,
}

/// The surroundings of all trees while one request runs.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) records: Arc<dyn Records>,
    pub(crate) conditions: Conditions,
    /// Only one thread uses a run, but a key must be able to move between threads.
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The stored pages that have been validated and counted.
    read: BTreeSet<PageId>,
    read_bytes: usize,
    written_bytes: usize,
    misses: usize,
    /// The pages that the runner has not read.
    pub(crate) guessed: BTreeSet<PageId>,
    pub(crate) new_pages: u32,
    /// The error for the first page that was missing or invalid.
    pub(crate) damage: Option<Error>,
    /// The error for the first limit that was exceeded.
    excess: Option<Error>,
    pub(crate) cursors: Cursors,
}

impl Progress {
    /// The error that replaces the result of the run, if there is one.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.damage.as_ref().or(self.excess.as_ref()).cloned()
    }

    /// Whether the run must not start another command.
    pub(crate) fn is_stopped(&self) -> bool {
        self.excess.is_some() || self.misses > MISSES_MAX
    }

    /// Ends the run with `error`, which names a limit.
    pub(crate) fn refuse(&mut self, error: Error) {
        self.excess.get_or_insert(error);
    }

    /// Counts a record that is read for the first time.
    pub(crate) fn count_read(&mut self, bytes: usize) {
        self.read_bytes += bytes;
        if self.read_bytes > READ_BYTES_MAX {
            self.refuse(Error::exceeds(Limit::SerialReadBytes, format!(
                "a request reads at most {READ_BYTES_MAX} bytes (serial_read_bytes_max); nothing was written. \
                 Read large collections in ranges"
            )));
        }
    }
}

impl Run {
    pub(crate) fn new(records: Arc<dyn Records>, conditions: Conditions) -> Run {
        Run { records, conditions, progress: Mutex::default() }
    }

    pub(crate) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().expect("a panic ends the run")
    }

    /// Whether the runner has read the page `id`. If not, it will.
    pub(super) fn request(&self, id: PageId) -> bool {
        let (is_known, guessed) = (self.records.get(&id.key()).is_some(), &mut self.progress().guessed);
        if !is_known && guessed.len() < REQUESTED_PAGES_MAX {
            guessed.insert(id);
        }
        is_known
    }

    /// The stored page `id`, which is not validated.
    pub(crate) fn stored_page(&self, id: PageId) -> Option<&Bytes> {
        let stored = self.records.get(&id.key());
        if stored.is_none() {
            self.request(id);
        }
        stored?.value.as_ref()
    }

    /// The stored page `id`. The first time, this validates the elements of a leaf and adds one to `reads`.
    pub(super) fn read_page(&self, id: PageId, reads: &Cell<usize>) -> Result<&Bytes, Fault> {
        if self.progress().excess.is_some() {
            return Err(Fault::Limit);
        }
        let page = self.stored_page(id).ok_or(Fault::Missing)?;
        let mut progress = self.progress();
        if !progress.read.contains(&id) {
            let elements = Collection::parse(page).map_err(|_| Fault::Invalid)?.map_or(0, |leaf| leaf.len());
            progress.read.insert(id);
            progress.count_read(page.len().max(elements * ELEMENT_BYTES_MIN));
            reads.set(reads.get() + 1);
        }
        Ok(page)
    }

    /// Notes that the key `name` has a page that can't be used.
    pub(super) fn report(&self, fault: Fault, name: &[u8]) {
        let what = match fault {
            Fault::Missing => "missing",
            Fault::Invalid => "invalid",
            Fault::Limit => return,
        };
        let mut progress = self.progress();
        progress.misses += 1;
        progress.damage.get_or_insert_with(|| {
            let name = name[..name.len().min(128)].escape_ascii();
            err!("a page of the key '{name}' is {what}; nothing was written. DEL still works")
        });
    }

    pub(super) fn new_id(&self) -> PageId {
        let (version, mut progress) = (self.conditions.version, self.progress());
        let mut id =
            PageId { timestamp: version.timestamp, number: version.node.0.wrapping_add(progress.new_pages) };
        mutant!(serial::PageIdReused => id.timestamp = Timestamp(1));
        progress.new_pages += 1;
        id
    }

    /// Whether this run has created the page `id`.
    pub(crate) fn is_new(&self, id: PageId) -> bool {
        let version = self.conditions.version;
        id.timestamp == version.timestamp
            && id.number.wrapping_sub(version.node.0) < self.progress().new_pages
    }

    /// Counts a written page of `new` bytes, which replaces one of `old` bytes that this run has written.
    pub(super) fn count_written(&self, old: usize, new: usize) {
        let mut progress = self.progress();
        progress.written_bytes = (progress.written_bytes + new).saturating_sub(old);
        if progress.written_bytes > self.conditions.value_bytes_max as usize {
            progress.refuse(self.writes_too_much());
        }
    }

    /// The error of a run that stops early, because its writes can't fit into a commit.
    pub(crate) fn writes_too_much(&self) -> Error {
        Error::exceeds(
            Limit::SerialWriteBytes,
            format!(
                "the request would write more than {} bytes (serial_write_bytes_max is 3/4 of that); nothing was \
                 written. Change fewer elements at a time",
                self.conditions.value_bytes_max
            ),
        )
    }

    pub(super) fn has_exceeded_limit(&self) -> bool {
        self.progress().excess.is_some()
    }
}
