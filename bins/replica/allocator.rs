//! The allocator, huge pages, and when free memory returns to the system.
//!
//! mimalloc, since requests are freed in bursts and on other threads than they were allocated on, which is slow with the system's
//! allocator: GET with a pipeline of 16 takes twice the CPU time there. mimalloc releases the memory of a burst only after ten
//! thousand slow allocations of a thread, so idle threads call it.
//!
//! Blocks of 10 KiB to 1 MiB are an exception (`medium.rs`).
//!
//! Only the store needs huge pages, and requests them (`store/chunk.rs`). Elsewhere a page of 2 MiB stays resident as long as a
//! part of it is used. If the system uses them for all memory (`always` in `/sys/kernel/mm/transparent_hugepage/enabled`), they are
//! switched off until the node is so large that this does not matter.

#[cfg(feature = "mimalloc")]
mod medium;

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
    medium::glibc::begin();
}

#[cfg(feature = "mimalloc")]
mod mimalloc {
    use std::alloc::{GlobalAlloc, Layout};

    use ::mimalloc::MiMalloc;
    use quorate_server::Pace;

    use super::medium;

    /// Every block of mimalloc has at least this alignment.
    const BLOCK_ALIGNMENT: usize = 8;

    /// [`MiMalloc`] always asks for an aligned block, which takes nearly twice the instructions of an ordinary one.
    struct Allocator;

    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    // SAFETY: all blocks have the alignment of their layouts. The size decides whether a block is medium, and a block is freed and
    // resized with the size that it has. The others come from mimalloc, which treats its aligned and its ordinary blocks alike.
    unsafe impl GlobalAlloc for Allocator {
        #[inline]
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            if medium::is_medium(layout.size()) {
                return medium::allocate(layout);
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
            if medium::is_medium(layout.size()) {
                return medium::allocate_zeroed(layout);
            }
            // SAFETY: as above.
            unsafe { MiMalloc.alloc_zeroed(layout) }
        }

        #[inline]
        unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
            if medium::is_medium(layout.size()) || medium::is_medium(bytes) {
                // SAFETY: as above.
                return unsafe { move_block(block, layout, bytes) };
            }
            // SAFETY: as above.
            unsafe { MiMalloc.realloc(block, layout, bytes) }
        }

        #[inline]
        unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
            if medium::is_medium(layout.size()) {
                // SAFETY: a block of this size is from `medium`.
                return unsafe { medium::free(block, layout) };
            }
            // SAFETY: as above.
            unsafe { MiMalloc.dealloc(block, layout) }
        }
    }

    /// [`GlobalAlloc::realloc`] by a copy, with the same conditions.
    #[cold]
    #[inline(never)]
    unsafe fn move_block(block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that `block` has `layout`, and that `bytes` is a valid size with its alignment. The copy
        // fits into both blocks, which are distinct.
        unsafe {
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
        medium::glibc::release_memory(pace);
        #[cfg(target_os = "linux")]
        huge_pages::check();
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
