//! The slots of one size, in chunks.
//!
//! Large classes use huge pages: with a million records, TLB misses otherwise cost a tenth of a read. In small classes a 2
//! MiB page would be mostly empty.

use memmap2::MmapMut;

use crate::chunk::{self, CHUNK_BYTES, PageSize};

/// The first chunks of a class use small pages, so that at most a fifth of its memory is unused.
const SMALL_PAGED: usize = 4;
/// Fewer unused bytes are not worth a new mapping.
const UNUSED_BYTES_MIN: usize = 32 << 10;

pub(super) struct SizeClass {
    pub slot_bytes: usize,
    slots_per_chunk: u32,
    /// 2^64 over `slots_per_chunk`, rounded up: a multiplication instead of a division on every access.
    /// Source: Lemire, Kaser and Kurz, Faster Remainder by Direct Computation (2019).
    reciprocal: u64,
    /// All full but the last; none is empty.
    pub chunks: Vec<MmapMut>,
    /// Slots in use.
    pub len: usize,
    /// The bytes of the last chunk that were ever used, and so take memory.
    pub touched: usize,
}

impl SizeClass {
    pub fn new(slot_bytes: usize) -> SizeClass {
        let slots_per_chunk = (CHUNK_BYTES / slot_bytes.max(1)) as u32;
        let reciprocal = u64::MAX / u64::from(slots_per_chunk) + 1;
        SizeClass { slot_bytes, slots_per_chunk, reciprocal, chunks: Vec::new(), len: 0, touched: 0 }
    }

    pub fn push(&mut self, write: impl FnOnce(&mut [u8])) -> usize {
        let index = self.len;
        if index == self.chunks.len() * self.slots_per_chunk as usize {
            self.chunks.push(allocate(self.chunks.len()));
            self.touched = 0;
        }
        self.len += 1;
        write(self.slot_mut(index));
        index
    }

    #[inline]
    fn locate(&self, index: usize) -> (usize, usize) {
        let chunk = ((u128::from(self.reciprocal) * index as u128) >> 64) as usize;
        (chunk, (index - chunk * self.slots_per_chunk as usize) * self.slot_bytes)
    }

    #[inline]
    pub fn slot(&self, index: usize) -> &[u8] {
        let (chunk, at) = self.locate(index);
        &self.chunks[chunk][at..at + self.slot_bytes]
    }

    #[inline]
    pub fn slot_mut(&mut self, index: usize) -> &mut [u8] {
        let (chunk, at) = self.locate(index);
        &mut self.chunks[chunk][at..at + self.slot_bytes]
    }

    /// Removes a slot by moving the last one there; returns the last one's old index and its bytes.
    pub fn swap_remove(&mut self, index: usize) -> (usize, &[u8]) {
        self.len -= 1;
        let last = self.len;
        let ((from_chunk, from), (to_chunk, to)) = (self.locate(last), self.locate(index));
        if from_chunk == to_chunk {
            self.chunks[to_chunk].copy_within(from..from + self.slot_bytes, to);
        } else {
            let (chunks, last_chunk) = self.chunks.split_at_mut(from_chunk);
            let moved = &last_chunk[0][from..from + self.slot_bytes];
            chunks[to_chunk][to..to + self.slot_bytes].copy_from_slice(moved);
        }
        self.touched = self.touched.max(from + self.slot_bytes);
        if from == 0 {
            self.chunks.pop();
            self.touched = CHUNK_BYTES;
        } else if shrink(&mut self.chunks, from, self.touched) {
            self.touched = from;
        }
        (last, if index == last { &[] } else { self.slot(index) })
    }
}

/// A chunk for a size class that already has `others`.
fn allocate(others: usize) -> MmapMut {
    chunk::allocate(CHUNK_BYTES, if others < SMALL_PAGED { PageSize::Small } else { PageSize::Huge })
}

/// Replaces the last chunk by a copy of its `used` bytes if that frees a third of the `touched` ones; whether it did. Otherwise
/// hundreds of size classes would each keep the memory that they once had.
fn shrink(chunks: &mut [MmapMut], used: usize, touched: usize) -> bool {
    let last = chunks.len() - 1;
    let is_worth_it = last < SMALL_PAGED && touched - used >= UNUSED_BYTES_MIN.max(used / 2);
    if is_worth_it {
        let mut copy = allocate(last);
        copy[..used].copy_from_slice(&chunks[last][..used]);
        chunks[last] = copy;
    }
    is_worth_it
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_multiplication_finds_the_chunk_that_a_division_would() {
        for class in (1..=crate::slab::SMALL_BYTES_MAX).map(SizeClass::new) {
            let per_chunk = class.slots_per_chunk as usize;
            let last = u32::MAX as usize / per_chunk * per_chunk;
            for index in [0, 1, per_chunk - 1, per_chunk, per_chunk + 1, last - 1, last, u32::MAX as usize] {
                let wanted = (index / per_chunk, index % per_chunk * class.slot_bytes);
                assert_eq!(class.locate(index), wanted, "slots of {} bytes", class.slot_bytes);
            }
        }
    }
}
