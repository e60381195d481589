//! Memory straight from the system, for the slab and for the log during a start.

use memmap2::MmapMut;

/// The size of a huge page.
pub(crate) const CHUNK_BYTES: usize = 2 << 20;

/// Huge pages save page faults and TLB misses, but take their memory whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageSize {
    Small,
    Huge,
}

/// Zeroed memory. Only touched pages are resident.
pub(crate) fn allocate(bytes: usize, pages: PageSize) -> MmapMut {
    let map = MmapMut::map_anon(bytes).unwrap_or_else(|why| panic!("no memory for more records: {why}"));
    #[cfg(target_os = "linux")]
    {
        use memmap2::Advice;
        // Without huge pages it is only a little slower.
        let _ = map.advise(if pages == PageSize::Huge { Advice::HugePage } else { Advice::NoHugePage });
    }
    #[cfg(not(target_os = "linux"))]
    let _ = pages;
    map
}
