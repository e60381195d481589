//! What the trees of one run share: the records, the limits, and the ids of new pages.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use quorate_types::collection::Collection;
use quorate_types::{Limit, Timestamp, mutant};

use super::{Cursors, PageId};
use crate::allowance::Allowance;
use crate::err;
use crate::error::Error;
use crate::records::{Conditions, Records, Stored};
use crate::usage::{RECORD_BYTES, Usage};

/// What an element of a leaf counts at least. It bounds the number of elements, each of which may become a reply.
const ELEMENT_BYTES_MIN: usize = 8;
/// After this many searches that have missed a page, no further command starts. A loop in a script could otherwise wait for ever
/// for a write that is skipped. A large run counts only those since it last found a new page to request.
const MISSES_MAX: usize = 4_096;
/// The size of the pages that a small run requests at most, if each has [`REQUESTED_PAGE_BYTES`].
const REQUESTED_BYTES_MAX: usize = 16 << 20;
const REQUESTED_PAGE_BYTES: usize = 1 << 10;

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
    pub(crate) usage: Usage,
    misses: usize,
    /// The pages that the runner has not read.
    pub(crate) guessed: BTreeSet<PageId>,
    /// The keys of unread records that are worth reading, although no result rests on them.
    pub(crate) ahead: Vec<Bytes>,
    pub(crate) new_pages: u32,
    /// The error for the first page that was missing or invalid.
    pub(crate) damage: Option<Error>,
    /// The error for the first limit that was exceeded.
    excess: Option<Error>,
    /// Whether it is a small run, and has ended for a limit that large runs don't have.
    pub(crate) is_too_large: bool,
    pub(crate) cursors: Option<Cursors>,
}

impl Progress {
    /// The error that replaces the result of the run, if there is one.
    #[inline]
    pub(crate) fn failure(&self) -> Option<Error> {
        self.damage.as_ref().or(self.excess.as_ref()).cloned()
    }

    /// Whether the run must not start another command.
    pub(crate) fn is_stopped(&self) -> bool {
        self.excess.is_some() || self.misses > MISSES_MAX
    }
}

impl Run {
    pub(crate) fn new(records: Arc<dyn Records>, conditions: Conditions) -> Run {
        let excess = conditions.allowance.filter(|it| it.time_left().is_zero()).map(Allowance::time_error);
        Run { records, conditions, progress: Mutex::new(Progress { excess, ..Progress::default() }) }
    }

    #[inline]
    pub(crate) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().expect("a panic ends the run")
    }

    pub(crate) fn is_large(&self) -> bool {
        self.conditions.allowance.is_some()
    }

    /// Changes what the run has used, and ends it if that is too much. Returns whether it is still within its limits.
    pub(crate) fn count(&self, change: impl FnOnce(&mut Usage)) -> bool {
        let mut progress = self.progress();
        change(&mut progress.usage);
        if progress.excess.is_none()
            && let Some(excess) = progress.usage.excess(&self.conditions)
        {
            progress.excess = Some(excess);
            progress.is_too_large |= !self.is_large();
        }
        progress.excess.is_none()
    }

    /// The bound of something that a command builds: `small_max` in a small run, and else what is left of the allowance.
    pub(crate) fn bytes_max(&self, small_max: usize) -> usize {
        self.conditions.allowance.map_or(small_max, |allowance| {
            let usage = &self.progress().usage;
            allowance.bytes.saturating_sub(usage.kept() + usage.script)
        })
    }

    /// The bound of what a command processes without keeping it: `small_max`, or the whole allowance if that is more.
    pub(crate) fn work_max(&self, small_max: usize) -> usize {
        self.conditions.allowance.map_or(small_max, |allowance| allowance.bytes.max(small_max))
    }

    /// Ends the run with `error`.
    pub(crate) fn refuse(&self, error: Error) {
        self.note_abort(&error);
        self.progress().excess.get_or_insert(error);
    }

    /// Notes that `error` ends the run. In a large run, the bounds of small ones follow the allowance, whose error replaces theirs.
    pub(crate) fn note_abort(&self, error: &Error) {
        match (error.limit, self.conditions.allowance) {
            (Some(Limit::ScriptTime), Some(allowance)) => {
                self.progress().excess.get_or_insert(allowance.time_error());
            }
            (
                Some(
                    Limit::ChangeResultBytes
                    | Limit::CollectionReplyBytes
                    | Limit::CommandWorkBytes
                    | Limit::MatchSteps
                    | Limit::ScriptMemory
                    | Limit::ScriptTime
                    | Limit::SerialKeysListed
                    | Limit::SerialWriteBytes,
                ),
                _,
            ) => self.note_too_large(),
            _ => {}
        }
    }

    /// Notes that a command has exceeded [`Run::bytes_max`] or [`Run::work_max`]. It must abort its program.
    pub(crate) fn note_too_large(&self) {
        let mut progress = self.progress();
        match self.conditions.allowance {
            Some(allowance) => _ = progress.excess.get_or_insert(allowance.memory_error()),
            None => progress.is_too_large = true,
        }
    }

    /// Whether the runner has read the page `id`. If not, it will.
    pub(super) fn request(&self, id: PageId) -> bool {
        if self.records.get(&id.key()).is_some() {
            return true;
        }
        let mut progress = self.progress();
        let has_room = progress.guessed.len() < self.work_max(REQUESTED_BYTES_MAX) / REQUESTED_PAGE_BYTES;
        if has_room && progress.guessed.insert(id) && self.is_large() {
            progress.misses = 0;
            progress.usage.other += RECORD_BYTES;
        }
        false
    }

    /// The record `key` if the runner has read it. If not, the runner may read it ahead.
    pub(crate) fn record_or_suggest(&self, key: &[u8]) -> Option<&Stored> {
        let stored = self.records.get(key);
        if stored.is_none() {
            self.progress().ahead.push(Bytes::copy_from_slice(key));
        }
        stored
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
        if !self.progress().read.contains(&id) {
            let elements = Collection::parse(page).map_err(|_| Fault::Invalid)?.map_or(0, |leaf| leaf.len());
            self.progress().read.insert(id);
            self.count(|usage| {
                usage.read += page.len().max(elements * ELEMENT_BYTES_MIN);
                usage.other += RECORD_BYTES;
            });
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
}
