//! The memory that slots of one size lie in.
//!
//! Where there is much of it, it is in huge pages: a look-up among a million records finds hardly any address in the
//! processor's TLB otherwise, which costs a tenth of a read. Where there is little, a page of 2 MiB would be mostly empty.

use memmap2::MmapMut;

/// The size of a huge page.
pub(super) const CHUNK_BYTES: usize = 2 << 20;
/// Chunks of one size that are in small pages: what the last one leaves empty is at most a fifth then.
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
        // A kernel without them is a little slower.
        let _ = map.advise(advice);
    }
    map
}
