//! Blocks of 10 KiB to 1 MiB, of which the first come from the system's allocator.
//!
//! mimalloc keeps each of these sizes in pages of up to 4 MiB, for each thread, and returns only a page that is entirely free. A few
//! cached values of mixed sizes would keep most of a small budget. The system's allocator joins free neighbours, and returns the gaps
//! between the others. That visits every gap while other threads wait, so it gets only [`SYSTEM_BYTES_MAX`]. A node that has more
//! can afford the pages of mimalloc.
//!
//! One more byte after each block says which allocator has it.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

use mimalloc::MiMalloc;

/// Up to here, mimalloc has pages of 64 KiB.
const BYTES_MIN: usize = 10 << 10;
/// A value of 1 MiB fits with its key.
const BYTES_MAX: usize = 1_100 << 10;
const SYSTEM_BYTES_MAX: usize = 256 << 20;

/// The size of the blocks that the system's allocator has.
static SYSTEM_BYTES: AtomicUsize = AtomicUsize::new(0);

#[inline]
pub(super) fn is_medium(bytes: usize) -> bool {
    (BYTES_MIN..=BYTES_MAX).contains(&bytes)
}

/// A block with `layout`, or null.
#[cold]
#[inline(never)]
pub(super) fn allocate(layout: Layout) -> *mut u8 {
    let Ok(marked) = Layout::from_size_align(layout.size() + 1, layout.align()) else {
        return std::ptr::null_mut();
    };
    let is_of_system = SYSTEM_BYTES.load(Ordering::Relaxed) < SYSTEM_BYTES_MAX;
    // SAFETY: the size is not zero.
    let block = unsafe { if is_of_system { System.alloc(marked) } else { MiMalloc.alloc(marked) } };
    if !block.is_null() {
        // SAFETY: this is the last byte of the block.
        unsafe { block.add(layout.size()).write(is_of_system.into()) };
        if is_of_system {
            SYSTEM_BYTES.fetch_add(layout.size(), Ordering::Relaxed);
        }
    }
    block
}

/// The same, filled with zeros.
#[cold]
#[inline(never)]
pub(super) fn allocate_zeroed(layout: Layout) -> *mut u8 {
    let block = allocate(layout);
    if !block.is_null() {
        // SAFETY: the block has this size.
        unsafe { block.write_bytes(0, layout.size()) };
    }
    block
}

/// # Safety
/// `block` must be from [`allocate`] with this `layout`, and must not be used again.
#[cold]
#[inline(never)]
pub(super) unsafe fn free(block: *mut u8, layout: Layout) {
    // SAFETY: `allocate` has checked this layout and written the last byte, which the owner of the block can't reach.
    unsafe {
        let marked = Layout::from_size_align_unchecked(layout.size() + 1, layout.align());
        if block.add(layout.size()).read() == 0 {
            return MiMalloc.dealloc(block, marked);
        }
        SYSTEM_BYTES.fetch_sub(layout.size(), Ordering::Relaxed);
        System.dealloc(block, marked);
    }
}

#[cfg(target_env = "gnu")]
pub(super) mod glibc {
    use quorate_server::Pace;

    /// With one heap, any thread reuses and releases what another has freed. It keeps its free memory until that is released,
    /// because new pages cost more than the copy of a value.
    pub(crate) fn begin() {
        let options =
            [(libc::M_ARENA_MAX, 1), (libc::M_MMAP_THRESHOLD, 2 << 20), (libc::M_TRIM_THRESHOLD, 64 << 20)];
        for (option, value) in options {
            // SAFETY: it takes no pointer, and no other thread runs yet. If it fails, the node keeps more free memory.
            unsafe { libc::mallopt(option, value) };
        }
    }

    pub(crate) fn release_memory(pace: Pace) {
        if pace == Pace::Quiet {
            // SAFETY: it takes no pointer, frees no memory in use, and may be called by any thread.
            unsafe { libc::malloc_trim(0) };
        }
    }
}
