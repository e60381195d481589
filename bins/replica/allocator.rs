//! The allocator, huge pages, and when free memory returns to the system.
//!
//! mimalloc, since requests are freed in bursts and on other threads than they were allocated on, which is slow with the system's
//! allocator: GET with a pipeline of 16 takes twice the CPU time there. mimalloc releases the memory of a burst only after ten
//! thousand slow allocations of a thread, so idle threads call it.
//!
//! mimalloc keeps each size of block from 84 to 512 KiB in pages of 4 MiB, for each thread, and returns only a page that is entirely
//! free. A few cached values of such sizes would keep most of a small budget. So these blocks come from the system's allocator,
//! which joins free neighbours, and returns the gaps between the others.
//!
//! Only the store needs huge pages, and requests them (`store/chunk.rs`). Elsewhere a page of 2 MiB stays resident as long as a
//! part of it is used. If the system uses them for all memory (`always` in `/sys/kernel/mm/transparent_hugepage/enabled`), they are
//! switched off until the node is so large that this does not matter.

use quorate_server::ReleaseMemory;

/// Releases free memory of a thread. `None`: with the system's allocator.
#[cfg(not(feature = "mimalloc"))]
pub(crate) const RELEASE_MEMORY: Option<ReleaseMemory> = None;
#[cfg(feature = "mimalloc")]
pub(crate) const RELEASE_MEMORY: Option<ReleaseMemory> = Some(mimalloc::release_memory);

/// Must be called first.
pub(crate) fn begin() {
    #[cfg(all(feature = "mimalloc", target_os = "linux"))]
    mimalloc::huge_pages::begin();
    #[cfg(all(feature = "mimalloc", target_env = "gnu"))]
    mimalloc::glibc::begin();
}

#[cfg(feature = "mimalloc")]
mod mimalloc {
    use std::alloc::{GlobalAlloc, Layout, System};
    use std::ops::RangeInclusive;

    use ::mimalloc::MiMalloc;
    use quorate_server::Pace;

    /// Every block of mimalloc has at least this alignment.
    const BLOCK_ALIGNMENT: usize = 8;
    /// The sizes that the system's allocator serves. mimalloc rounds a size up, so they begin below 84 KiB.
    const SYSTEM_BYTES: RangeInclusive<usize> = (80 << 10) + 1..=512 << 10;

    /// [`MiMalloc`] always asks for an aligned block, which takes nearly twice the instructions of an ordinary one.
    struct Allocator;

    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    #[inline]
    fn is_of_system(bytes: usize) -> bool {
        SYSTEM_BYTES.contains(&bytes)
    }

    // SAFETY: all blocks have the alignment of their layouts. The size alone decides which allocator has a block, and a block is
    // freed and resized with the size that it has. mimalloc treats its aligned and its ordinary blocks alike.
    unsafe impl GlobalAlloc for Allocator {
        #[inline]
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            if is_of_system(layout.size()) {
                // SAFETY: the caller has met the same conditions.
                return unsafe { System.alloc(layout) };
            }
            if layout.align() <= BLOCK_ALIGNMENT {
                // SAFETY: it accepts any size.
                return unsafe { libmimalloc_sys::mi_malloc(layout.size()) }.cast();
            }
            // SAFETY: the caller has met the same conditions.
            unsafe { MiMalloc.alloc(layout) }
        }

        #[inline]
        unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
            // SAFETY: as above.
            unsafe {
                if is_of_system(layout.size()) {
                    System.alloc_zeroed(layout)
                } else {
                    MiMalloc.alloc_zeroed(layout)
                }
            }
        }

        #[inline]
        unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
            // SAFETY: as above.
            unsafe {
                if is_of_system(layout.size()) || is_of_system(bytes) {
                    return resize_large(block, layout, bytes);
                }
                MiMalloc.realloc(block, layout, bytes)
            }
        }

        #[inline]
        unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
            // SAFETY: as above.
            unsafe {
                if is_of_system(layout.size()) {
                    System.dealloc(block, layout)
                } else {
                    MiMalloc.dealloc(block, layout)
                }
            }
        }
    }

    /// [`GlobalAlloc::realloc`], with its conditions, if the old or the new size is the system's.
    #[inline(never)]
    unsafe fn resize_large(block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that `block` has `layout`, and that `bytes` is a valid size with its alignment. The copy
        // fits into both blocks, which are distinct.
        unsafe {
            if is_of_system(layout.size()) && is_of_system(bytes) {
                return System.realloc(block, layout, bytes);
            }
            let new = Allocator.alloc(Layout::from_size_align_unchecked(bytes, layout.align()));
            if !new.is_null() {
                new.copy_from_nonoverlapping(block, layout.size().min(bytes));
                Allocator.dealloc(block, layout);
            }
            new
        }
    }

    /// A busy thread releases what was free for a second. A quiet one releases everything, and its next burst causes page faults.
    pub(super) fn release_memory(pace: Pace) {
        // SAFETY: takes no pointer, frees no memory in use, and may be called by any thread at any time.
        unsafe { libmimalloc_sys::mi_collect(pace == Pace::Quiet) }
        #[cfg(target_env = "gnu")]
        glibc::release_memory(pace);
        #[cfg(target_os = "linux")]
        huge_pages::check();
    }

    #[cfg(target_env = "gnu")]
    pub(super) mod glibc {
        use super::{Pace, SYSTEM_BYTES};

        /// With one heap, any thread reuses and releases what another has freed. It keeps its free memory until that is released,
        /// because new pages cost more than the copy of a value.
        pub(crate) fn begin() {
            let mapped_from = 2 * *SYSTEM_BYTES.end() as i32;
            for (option, value) in [
                (libc::M_ARENA_MAX, 1),
                (libc::M_MMAP_THRESHOLD, mapped_from),
                (libc::M_TRIM_THRESHOLD, 64 << 20),
            ] {
                // SAFETY: it takes no pointer, and no other thread runs yet. If it fails, the node keeps more free memory.
                unsafe { libc::mallopt(option, value) };
            }
        }

        pub(super) fn release_memory(pace: Pace) {
            if pace == Pace::Quiet {
                // SAFETY: it takes no pointer, frees no memory in use, and may be called by any thread.
                unsafe { libc::malloc_trim(0) };
            }
        }
    }

    #[cfg(target_os = "linux")]
    pub(super) mod huge_pages {
        use std::sync::atomic::{AtomicBool, Ordering};

        use rustix::param::page_size;
        use rustix::thread::disable_transparent_huge_pages;

        /// A node with more resident memory is large. Huge pages add up to 10 % to it.
        const LARGE_BYTES: usize = 256 << 20;

        static OFF: AtomicBool = AtomicBool::new(false);

        /// Switches huge pages off if the system uses them for all memory.
        pub(crate) fn begin() {
            let is_off = is_for_all_memory() && disable_transparent_huge_pages(true).is_ok();
            OFF.store(is_off, Ordering::Relaxed);
        }

        /// Switches them on when the node is large.
        pub(crate) fn check() {
            let is_large = || resident_bytes().is_some_and(|bytes| bytes >= LARGE_BYTES);
            if OFF.load(Ordering::Relaxed) && is_large() && OFF.swap(false, Ordering::Relaxed) {
                // If this fails, the node is a little slower.
                let _ = disable_transparent_huge_pages(false);
            }
        }

        fn is_for_all_memory() -> bool {
            let mode = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
            mode.is_ok_and(|mode| mode.contains("[always]"))
        }

        fn resident_bytes() -> Option<usize> {
            let statm = std::fs::read_to_string("/proc/self/statm").ok()?;
            let pages: usize = statm.split(' ').nth(1)?.parse().ok()?;
            Some(pages * page_size())
        }
    }
}
