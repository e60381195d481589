//! The memory chunks of a size class.
//!
//! Large classes use huge pages: with a million records, TLB misses otherwise cost a tenth of a read. In small classes a 2
//! MiB page would be mostly empty.

use memmap2::MmapMut;

/// The size of a huge page.
pub(super) const CHUNK_BYTES: usize = 2 << 20;
/// The first chunks of a class use small pages, so that at most a fifth of its memory is unused.
#[cfg(target_os = "linux")]
const SMALL_PAGED: usize = 4;

/// A zeroed chunk for a size class that already has `others`. Only touched pages take memory.
pub(super) fn allocate(others: usize) -> MmapMut {
    let map =
        MmapMut::map_anon(CHUNK_BYTES).unwrap_or_else(|why| panic!("no memory for more records: {why}"));
    #[cfg(target_os = "linux")]
    {
        let advice =
            if others < SMALL_PAGED { memmap2::Advice::NoHugePage } else { memmap2::Advice::HugePage };
        // Without huge pages it is only a little slower.
        let _ = map.advise(advice);
    }
    map
}
