//! The size of slices, and the count of the records that passes over them have read.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use crate::memory::Store;

/// A table of 512 slots holds 448 records. Slices are split at 400 to 433 on average, so the split takes the place of a rehash.
const SLICE_RECORDS: usize = 400;
/// A purge or a drop reads the records of so many slices in one step, which takes about a millisecond.
const STEP_SLICES: usize = 8;

/// All keyspaces of a store share one. Only the store's thread uses it; the atomics let passes count through `&Store`.
#[derive(Debug)]
pub(crate) struct Slicing {
    records: AtomicUsize,
    examined: AtomicU64,
}

impl Default for Slicing {
    fn default() -> Slicing {
        Slicing { records: AtomicUsize::new(SLICE_RECORDS), examined: AtomicU64::new(0) }
    }
}

impl Slicing {
    /// The average number of records in a slice at which splitting begins.
    #[inline]
    pub fn records(&self) -> usize {
        self.records.load(Relaxed)
    }

    pub fn examined(&self) -> u64 {
        self.examined.load(Relaxed)
    }

    pub fn count_examined(&self, records: usize) {
        self.examined.store(self.examined() + records as u64, Relaxed);
    }
}

impl Store {
    /// How many records have been read by outlines, listings, pages, scans, watches, purges, sweeps, drops and resizes of tables.
    pub fn records_examined(&self) -> u64 {
        self.keyspaces.slicing.examined()
    }

    /// How many records one step of a purge or a drop should read.
    pub fn step_records(&self) -> usize {
        STEP_SLICES * self.keyspaces.slicing.records()
    }

    /// Sets the size of slices, so that a test gets many of them from few keys. Each bucket adapts as it gets new keys.
    pub fn set_slice_records(&self, records: usize) {
        assert!(records > 0, "a slice must have room for a record");
        self.keyspaces.slicing.records.store(records, Relaxed);
    }
}
