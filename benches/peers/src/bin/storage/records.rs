//! The records of the benchmark: each key and value follows from a number and a count of overwrites.

use anyhow::{Context, Result, ensure};

/// Bytes of a key.
pub const KEY_BYTES: usize = 16;
/// Values are cut from pieces of this size whose halves are equal, so they compress to about half, as in `db_bench`.
const PIECE_BYTES: usize = 100;
const PIECES: usize = 4096;

/// A key and its value.
pub type Pair = ([u8; KEY_BYTES], Vec<u8>);

/// What an engine must hold.
pub struct Records {
    value_bytes: usize,
    pieces: Vec<u8>,
    /// Writes of each key, modulo 256.
    pub versions: Vec<u8>,
}

impl Records {
    pub fn new(value_bytes: usize, versions: Vec<u8>) -> Self {
        let piece = |piece: usize| {
            (0..PIECE_BYTES).map(move |at| mix((piece * 64 + at % (PIECE_BYTES / 2)) as u64) as u8)
        };
        let pieces = (0..=PIECES + value_bytes / PIECE_BYTES).flat_map(piece).collect();
        Self { value_bytes, pieces, versions }
    }

    pub fn count(&self) -> u64 {
        self.versions.len() as u64
    }

    /// Makes `pair` the next version of record `number`.
    pub fn next_version(&mut self, number: u64, pair: &mut Pair) {
        let version = &mut self.versions[number as usize];
        *version = version.wrapping_add(1);
        let (head, rest) = self.value(number);
        pair.0 = key(number);
        pair.1.clear();
        pair.1.reserve(self.value_bytes);
        pair.1.extend_from_slice(&head);
        pair.1.extend_from_slice(rest);
    }

    /// Fails unless `found` is the last value of record `number`.
    pub fn check(&self, number: u64, found: &[u8]) -> Result<()> {
        let (head, rest) = self.value(number);
        ensure!(found.split_first_chunk() == Some((&head, rest)), "record {number} has a wrong value");
        Ok(())
    }

    /// As [`Records::check`], for a record of a scan; returns its number.
    pub fn check_pair(&self, found_key: &[u8], value: &[u8]) -> Result<u64> {
        let number = u64::from_le_bytes(*value.first_chunk().context("a short value")?) >> 8;
        ensure!(number < self.count() && found_key == key(number), "record {number} is under a wrong key");
        self.check(number, value).map(|()| number)
    }

    fn value(&self, number: u64) -> ([u8; 8], &[u8]) {
        let head = number << 8 | u64::from(self.versions[number as usize]);
        let from = mix(head) as usize % PIECES * PIECE_BYTES;
        (head.to_le_bytes(), &self.pieces[from..from + self.value_bytes - 8])
    }
}

/// The key of record `number`: consecutive numbers give keys in random order.
pub fn key(number: u64) -> [u8; KEY_BYTES] {
    let bits = mix(number);
    std::array::from_fn(|at| b"0123456789abcdef"[(bits >> (4 * at)) as usize & 15])
}

/// The output function of SplitMix64, a bijection.
pub fn mix(number: u64) -> u64 {
    let bits = number.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_a_foreign_and_a_changed_value_fail_the_check() {
        let mut records = Records::new(100, vec![0; 2]);
        let (mut old, mut new) = (Pair::default(), Pair::default());
        records.next_version(1, &mut old);
        records.next_version(1, &mut new);
        assert_eq!(records.check_pair(&new.0, &new.1).ok(), Some(1));
        assert!(records.check(1, &old.1).is_err() && records.check_pair(&key(0), &new.1).is_err());
        new.1[99] ^= 1;
        assert!(records.check(1, &new.1).is_err());
    }
}
