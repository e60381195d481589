//! Asks the processor to load memory into its cache before it is needed.
//!
//! A cache miss takes as long as several hundred instructions. Unlike a read, a prefetch does not wait for the memory, so many
//! misses overlap. It has no effect on the results of a program.

const LINE_BYTES: usize = 64;
/// How far behind the end of a buffer [`prefetch_after`] begins, and how much it loads. A small record takes three lines.
const AHEAD_BYTES: usize = 3 * LINE_BYTES;

/// Prefetches all bytes of `value`.
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    let (start, bytes) = (std::ptr::from_ref(value).cast::<u8>(), size_of_val(value));
    prefetch_lines(start, bytes);
    if bytes > align_of_val(value) {
        prefetch_line(start.wrapping_add(bytes - 1));
    }
}

/// Prefetches the memory that the next appends to a buffer will fill. `last` is the buffer's contents, or its last element.
#[inline]
pub fn prefetch_after<T: ?Sized>(last: &T) {
    let end = std::ptr::from_ref(last).cast::<u8>().wrapping_add(size_of_val(last));
    prefetch_lines(end.wrapping_add(AHEAD_BYTES), AHEAD_BYTES);
}

#[inline]
fn prefetch_lines(start: *const u8, bytes: usize) {
    for line in 0..bytes.div_ceil(LINE_BYTES) {
        prefetch_line(start.wrapping_add(line * LINE_BYTES));
    }
}

#[inline]
#[allow(
    unsafe_code,
    unused_variables,
    reason = "the instruction depends on the processor, and some have none"
)]
fn prefetch_line(address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: Every x86-64 processor has this instruction, which accepts any address and changes no memory.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(address.cast());
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: Every AArch64 processor has this instruction, which accepts any address and changes no memory.
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, readonly, preserves_flags));
    }
}
