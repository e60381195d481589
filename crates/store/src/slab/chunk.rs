//! The memory chunks of a size class.
//!
//! Large classes use huge pages: with a million records, TLB misses otherwise cost a tenth of a read. In small classes a 2
//! MiB page would be mostly empty.

use memmap2::MmapMut;

/// The size of a huge page.
pub(super) const CHUNK_BYTES: usize = 2 << 20;
/// The first chunks of a class use small pages, so that at most a fifth of its memory is unused.
const SMALL_PAGED: usize = 4;
/// Fewer unused bytes are not worth a new mapping.
const UNUSED_BYTES_MIN: usize = 32 << 10;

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

/// Replaces the last chunk by a copy of its `used` bytes if that frees a third of the `touched` ones; whether it did. Otherwise
/// hundreds of size classes would each keep the memory that they once had.
pub(super) fn shrink(chunks: &mut [MmapMut], used: usize, touched: usize) -> bool {
    let last = chunks.len() - 1;
    let is_worth_it = last < SMALL_PAGED && touched - used >= UNUSED_BYTES_MIN.max(used / 2);
    if is_worth_it {
        let mut copy = allocate(last);
        copy[..used].copy_from_slice(&chunks[last][..used]);
        chunks[last] = copy;
    }
    is_worth_it
}
